//! A disk that forgets what was not synced, and whose power can be cut before any step.
//!
//! It is as unkind as POSIX allows. Each unsynced change of a name may or may not survive, whatever
//! becomes of the others. A file may keep any part of what was written since its last sync, with
//! holes.

use fastrand::Rng;
use gossip_sidecar::internals::core::disk::{FileId, Volume, WrittenFile};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::io::{self, Cursor, ErrorKind, Read, Write};
use std::rc::Rc;

/// Clones are the same disk.
#[derive(Clone, Default)]
pub struct ForgetfulDisk {
    state: Rc<RefCell<State>>,
}

#[derive(Default)]
struct State {
    inodes: Vec<Inode>,
    /// The index in `inodes` for each file name.
    names: BTreeMap<String, usize>,
    synced_names: BTreeMap<String, usize>,
    unsynced: Vec<NameChange>,
    /// How many steps succeed before the power is cut, if a cut is planned.
    steps_left: Option<u64>,
    /// How many operations succeed before one fails, without the power being cut.
    fault_in: Option<u64>,
    /// How many steps pass before the next has to wait for something else, and what that is.
    pause: Option<(u64, Box<dyn FnOnce()>)>,
    /// The size of the disk in bytes, if it can run full.
    capacity: Option<u64>,
    written_bytes: u64,
    read_bytes: u64,
    peak_bytes: u64,
}

#[derive(Default)]
struct Inode {
    bytes: Vec<u8>,
    synced: Vec<u8>,
    /// Counts the writes, and stands in for the time of the last modification.
    changes: u64,
}

/// Names that change atomically, each with the inode that it refers to afterwards, if any.
type NameChange = Vec<(String, Option<usize>)>;

/// The capacity of a disk that was given none.
pub const AMPLE_BYTES: u64 = 1 << 60;

const EIO: i32 = 5;

impl ForgetfulDisk {
    /// Cuts the power after this many more operations that change the disk.
    pub fn cut_after(&self, steps: u64) {
        self.state.borrow_mut().steps_left = Some(steps);
    }

    /// Makes one operation fail, after this many more. Those that only read count too.
    pub fn fail_after(&self, operations: u64) {
        self.state.borrow_mut().fault_in = Some(operations);
    }

    /// Calls off what [`Self::fail_after`] has planned. Returns whether that was yet to happen.
    pub fn call_off_fault(&self) -> bool {
        self.state.borrow_mut().fault_in.take().is_some()
    }

    /// Freezes whoever makes the next change after this many more, until `meanwhile` has run.
    pub fn pause_after(&self, steps: u64, meanwhile: Box<dyn FnOnce()>) {
        self.state.borrow_mut().pause = Some((steps, meanwhile));
    }

    /// Calls off what [`Self::pause_after`] has planned. Returns whether that was yet to happen.
    pub fn call_off_pause(&self) -> bool {
        self.state.borrow_mut().pause.take().is_some()
    }

    /// Another disk with the same files, all of them synced.
    pub fn copy(&self) -> Self {
        let mut copy = Self::default();
        for name in self.names() {
            copy.replace(&name, &self.read(&name));
        }
        copy
    }

    pub fn is_cut(&self) -> bool {
        self.state.borrow().steps_left == Some(0)
    }

    /// Restores the power. A random part of what was not synced is lost.
    pub fn reboot(&self, rng: &mut Rng) {
        let state = &mut *self.state.borrow_mut();
        for change in std::mem::take(&mut state.unsynced) {
            if rng.bool() {
                apply(&mut state.synced_names, &change);
            }
        }
        state.names = state.synced_names.clone();

        for inode in &mut state.inodes {
            inode.lose_some_unsynced(rng);
        }
        state.steps_left = None;
    }

    /// Restores the power, and loses nothing: as if only the process had crashed.
    pub fn resume(&self) {
        self.state.borrow_mut().steps_left = None;
    }

    pub fn set_capacity(&self, bytes: u64) {
        self.state.borrow_mut().capacity = Some(bytes);
    }

    /// Has something else take all the room but this much.
    pub fn fill_up_to(&self, free_bytes: u64) {
        let used_bytes = self.state.borrow().used_bytes();
        self.set_capacity(used_bytes + free_bytes);
    }

    pub fn written_bytes(&self) -> u64 {
        self.state.borrow().written_bytes
    }

    pub fn read_bytes(&self) -> u64 {
        self.state.borrow().read_bytes
    }

    /// The most bytes that all files together have ever taken.
    pub fn peak_bytes(&self) -> u64 {
        self.state.borrow().peak_bytes
    }

    pub fn names(&self) -> Vec<String> {
        self.state.borrow().names.keys().cloned().collect()
    }

    pub fn read(&self, name: &str) -> Vec<u8> {
        let state = self.state.borrow();
        match state.names.get(name) {
            Some(&inode) => state.inodes[inode].bytes.clone(),
            None => Vec::new(),
        }
    }

    /// Writes a whole file and makes it durable.
    pub fn replace(&mut self, name: &str, bytes: &[u8]) {
        let _ = self.remove(name);
        let mut file = self.create(name).expect("the disk works");
        file.write_all(bytes).and_then(|()| file.sync()).expect("the disk works");
        self.sync_folder().expect("the disk works");
    }

    /// Begins an operation that changes the disk, unless the power is cut.
    fn take_step(&self) -> io::Result<std::cell::RefMut<'_, State>> {
        self.pause_if_planned();
        self.take_step_at_once()
    }

    fn pause_if_planned(&self) {
        let planned = self.state.borrow_mut().pause.take();
        match planned {
            Some((0, meanwhile)) => meanwhile(),
            Some((steps, meanwhile)) => self.pause_after(steps - 1, meanwhile),
            None => {}
        }
    }

    fn take_step_at_once(&self) -> io::Result<std::cell::RefMut<'_, State>> {
        let mut state = self.state.borrow_mut();
        state.count_to_fault()?;

        match &mut state.steps_left {
            Some(0) => return Err(io::Error::other("the power is cut")),
            Some(left) => *left -= 1,
            None => {}
        }
        Ok(state)
    }
}

impl State {
    fn count_to_fault(&mut self) -> io::Result<()> {
        let fails = self.fault_in == Some(0);
        self.fault_in = self.fault_in.and_then(|left| left.checked_sub(1));
        if fails { Err(io::Error::from_raw_os_error(EIO)) } else { Ok(()) }
    }

    fn find(&self, name: &str) -> io::Result<usize> {
        self.names.get(name).copied().ok_or(ErrorKind::NotFound.into())
    }

    fn change(&mut self, change: NameChange) {
        apply(&mut self.names, &change);
        self.unsynced.push(change);
    }

    fn id(&self, inode: usize) -> FileId {
        let Inode { bytes, changes, .. } = &self.inodes[inode];
        FileId { inode: inode as u64, bytes: bytes.len() as u64, modified_ns: *changes }
    }

    fn used_bytes(&self) -> u64 {
        self.names.values().map(|&inode| self.inodes[inode].bytes.len() as u64).sum()
    }

    fn free_bytes(&self) -> u64 {
        self.capacity.unwrap_or(AMPLE_BYTES).saturating_sub(self.used_bytes())
    }
}

fn apply(names: &mut BTreeMap<String, usize>, change: &NameChange) {
    for (name, inode) in change {
        match inode {
            Some(inode) => names.insert(name.clone(), *inode),
            None => names.remove(name),
        };
    }
}

impl Inode {
    fn lose_some_unsynced(&mut self, rng: &mut Rng) {
        if self.bytes == self.synced {
            return;
        }

        let pairs = self.bytes.iter().zip(&self.synced);
        let safe_length = pairs.take_while(|(written, synced)| written == synced).count();
        self.bytes.truncate(rng.usize(safe_length..=self.bytes.len()));

        let hole_start = rng.usize(safe_length..=self.bytes.len());
        if rng.bool() {
            let hole_end = rng.usize(hole_start..=self.bytes.len());
            self.bytes[hole_start..hole_end].fill(0);
        }

        // An unsynced truncation may be lost too.
        if rng.bool() {
            self.bytes.extend(self.synced.iter().skip(self.bytes.len()));
        }
        self.synced.clone_from(&self.bytes);
    }
}

impl Volume for ForgetfulDisk {
    fn open(&mut self, name: &str, offset: u64) -> io::Result<(Box<dyn Read>, FileId)> {
        let mut state = self.state.borrow_mut();
        let inode = state.find(name)?;
        state.count_to_fault()?;

        let unread = state.inodes[inode].bytes.get(offset as usize..).unwrap_or_default().to_vec();
        state.read_bytes += unread.len() as u64;
        Ok((Box::new(Cursor::new(unread)), state.id(inode)))
    }

    fn create(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>> {
        let mut state = self.take_step()?;
        if state.find(name).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }

        let inode = state.inodes.len();
        state.inodes.push(Inode::default());
        state.change(vec![(name.into(), Some(inode))]);
        Ok(Box::new(File { disk: self.clone(), inode }))
    }

    fn append(&mut self, name: &str) -> io::Result<Box<dyn WrittenFile>> {
        let inode = self.take_step()?.find(name)?;
        Ok(Box::new(File { disk: self.clone(), inode }))
    }

    fn rename_to_new(&mut self, from: &str, to: &str) -> io::Result<()> {
        self.pause_if_planned();
        if self.state.borrow().find(to).is_ok() {
            return Err(ErrorKind::AlreadyExists.into());
        }

        let mut state = self.take_step_at_once()?;
        let inode = state.find(from)?;
        state.change(vec![(from.into(), None), (to.into(), Some(inode))]);
        Ok(())
    }

    fn rename(&mut self, from: &str, to: &str) -> io::Result<()> {
        let mut state = self.take_step()?;
        let inode = state.find(from)?;
        state.change(vec![(from.into(), None), (to.into(), Some(inode))]);
        Ok(())
    }

    fn remove(&mut self, name: &str) -> io::Result<()> {
        let mut state = self.take_step()?;
        state.find(name)?;
        state.change(vec![(name.into(), None)]);
        Ok(())
    }

    /// Files have no age here, so none counts as abandoned.
    fn remove_unfinished(&mut self, untouched_for_ms: u64) {
        for name in self.names() {
            if name.starts_with(".tmp-") && untouched_for_ms == 0 {
                let _ = self.remove(&name);
            }
        }
    }

    fn sync(&mut self, name: &str) -> io::Result<()> {
        let inode = self.state.borrow().find(name)?;
        File { disk: self.clone(), inode }.sync().map(drop)
    }

    fn sync_folder(&mut self) -> io::Result<()> {
        let mut state = self.take_step()?;
        state.synced_names = state.names.clone();
        state.unsynced.clear();
        Ok(())
    }

    fn look_up(&mut self, name: &str) -> io::Result<Option<FileId>> {
        let mut state = self.state.borrow_mut();
        state.count_to_fault()?;
        Ok(state.find(name).ok().map(|inode| state.id(inode)))
    }

    fn free_bytes(&mut self) -> u64 {
        self.state.borrow().free_bytes()
    }
}

struct File {
    disk: ForgetfulDisk,
    inode: usize,
}

impl Write for File {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let mut state = self.disk.take_step()?;
        let room = state.free_bytes();
        if room == 0 {
            return Err(ErrorKind::StorageFull.into());
        }

        let bytes = &bytes[..room.min(bytes.len() as u64) as usize];
        state.inodes[self.inode].bytes.extend_from_slice(bytes);
        state.inodes[self.inode].changes += 1;
        state.written_bytes += bytes.len() as u64;
        state.peak_bytes = state.peak_bytes.max(state.used_bytes());
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl WrittenFile for File {
    fn id(&self) -> io::Result<FileId> {
        let mut state = self.disk.state.borrow_mut();
        state.count_to_fault()?;
        Ok(state.id(self.inode))
    }

    fn truncate(&mut self, length: u64) -> io::Result<()> {
        self.disk.take_step()?.inodes[self.inode].bytes.resize(length as usize, 0);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<FileId> {
        let mut state = self.disk.take_step()?;
        let inode = &mut state.inodes[self.inode];
        inode.synced.clone_from(&inode.bytes);
        Ok(state.id(self.inode))
    }
}
