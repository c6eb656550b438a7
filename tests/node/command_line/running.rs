//! A client command that keeps running, such as `watch` or `mirror`.

use crate::support::{Node, binary, eventually};
use std::io::{BufRead, BufReader, Read};
use std::process::{Child, ExitStatus, Stdio};
use std::sync::{Arc, Mutex};

/// It is killed when dropped.
pub struct Running {
    child: Child,
    stderr: Arc<Mutex<String>>,
}

impl Running {
    pub fn start(node: &Node, arguments: &[&str]) -> Self {
        let mut command = binary();
        command.args(["--server", &node.http.to_string()]).args(arguments);
        command.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut child = command.spawn().expect("the binary was built");

        let pipe = BufReader::new(child.stderr.take().expect("it is piped"));
        let stderr = Arc::<Mutex<String>>::default();
        let collected = stderr.clone();
        std::thread::spawn(move || {
            for line in pipe.lines().map_while(Result::ok) {
                collected.lock().unwrap().extend([&line, "\n"]);
            }
        });
        Self { child, stderr }
    }

    pub fn pid(&self) -> u32 {
        self.child.id()
    }

    /// Asserts that the command prints this text next.
    #[track_caller]
    pub fn assert_prints(&mut self, wanted: &str) {
        assert_eq!(String::from_utf8_lossy(&self.read(wanted.len())), wanted);
    }

    #[track_caller]
    pub fn read(&mut self, length: usize) -> Vec<u8> {
        let mut bytes = vec![0; length];
        let out = self.child.stdout.as_mut().expect("it is piped");
        out.read_exact(&mut bytes).expect("the command keeps printing");
        bytes
    }

    /// All that it has written to standard error so far.
    pub fn said(&self) -> String {
        self.stderr.lock().unwrap().clone()
    }

    #[track_caller]
    pub fn wait_until_it_says(&self, text: &str) {
        eventually(&format!("the command says {text:?}"), || {
            let said = self.said();
            if said.contains(text) { Ok(()) } else { Err(said) }
        });
    }

    pub fn is_running(&mut self) -> bool {
        self.child.try_wait().unwrap().is_none()
    }

    pub fn wait_for_end(&mut self) -> ExitStatus {
        eventually("the command exits", || self.child.try_wait().unwrap().ok_or(String::new()))
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
        if std::thread::panicking() {
            eprintln!("--- the command said:\n{}---", self.said());
        }
    }
}
