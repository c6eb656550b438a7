#!/bin/busybox sh
# shellcheck shell=sh
# The first process of the virtual machine: sets it up, runs the command that boot.sh was given, and reports its status.
/bin/busybox --install -s /bin
export PATH=/bin
mount -t devtmpfs none /dev
mount -t proc none /proc
mount -t sysfs none /sys
mount -t cgroup2 -o nsdelegate none /sys/fs/cgroup
echo '+memory +cpu +io +pids' >/sys/fs/cgroup/cgroup.subtree_control
chmod 1777 /tmp

# The kernel calls this to load a file system when it is mounted.
ln -s /bin/busybox /sbin/modprobe
modprobe -a virtio_pci virtio_blk

# The Secret of k8s-deploy.yaml.
mkdir -p /etc/gossip
head -c 32 /dev/urandom | base64 >/etc/gossip/gossip.keys

ip link set lo up
echo '127.0.0.1 localhost' >/etc/hosts
# As on a large node: the machine's own limit for TCP buffers must not protect a container from them.
echo '500000 500000 500000' >/proc/sys/net/ipv4/tcp_mem
# Clients can open any number of connections without blocking.
echo 65535 >/proc/sys/net/core/somaxconn
# shellcheck disable=SC3045 # busybox has it
ulimit -n 65536

exec </dev/null >/dev/ttyS1 2>&1
stty -F /dev/ttyS1 raw
xargs -0 sh -c '"$@"; echo "vm: status $?"' sh </command
# This waits until all output has left.
stty -F /dev/ttyS1 sane
poweroff -f
