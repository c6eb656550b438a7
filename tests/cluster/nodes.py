"""A node of the cluster: a kubelet and a containerd in network, mount and process namespaces of their own, with a cable to the hub.

A power cut kills processes but keeps the page cache, so it cannot show a missing fsync. All nodes share one clock.
"""

import itertools
import os
import subprocess
from pathlib import Path

import yaml
from harness.commands import attempt, run

from . import cluster, images, logs
from .cluster import ETC, HUB_IP, KUBECONFIG
from .daemons import Daemon
from .logind import Logind
from .waits import until

INIT = Path(__file__).resolve().parent / "node.sh"
NAMESPACES = ["--net", "--mount", "--pid", "--fork", "--kill-child", "--mount-proc"]

# The two ends of every cable. Each knows the other for good, or a pulled cable would cause "no route to host" instead of silence.
HUB_MAC = "02:00:00:00:00:01"
NODE_MAC = "02:00:00:00:00:02"

numbers = itertools.count(1)


class Node:
    def __init__(self, labels, taints, dns):
        number = next(numbers)
        self.name = f"node-{number}"
        self.labels = labels
        self.cgroup = f"{os.environ['CGROUP']}-{self.name}"

        prefix = f"10.{128 + number}"
        self.network = f"{prefix}.0.0/16"
        self.address = f"{prefix}.255.1"

        # Its /var/lib and /var/log, which outlast a power cut.
        self.lib = Path("/var/lib/nodes", self.name)
        self.log = logs.LIVE / self.name
        self.log.mkdir(parents=True)
        self.disk = Path(os.environ["DISK"], self.name)

        dns_settings = {"clusterDNS": [dns.address], "clusterDomain": dns.domain}
        self.configure(f"{prefix}.0.0/20", {"cgroupRoot": f"/{self.cgroup}", "registerWithTaints": taints, **dns_settings})

        self.logind = Logind(self.lib / "node/bus")
        self.init = None
        self.containerd = None
        self.kubelet = None
        self.has_images = False

    def configure(self, pod_subnet, kubelet_settings):
        folder = self.lib / "node"
        (folder / "cni").mkdir(parents=True)
        (folder / "cni/pods.conflist").write_text((ETC / "cni/pods.conflist").read_text().replace("POD_SUBNET", pod_subnet))
        (folder / "kubelet.yaml").write_text(yaml.safe_dump(yaml.safe_load((ETC / "kubelet.yaml").read_text()) | kubelet_settings))

    # --- commands ---

    @property
    def entrance(self):
        """What precedes a command that is to run on the node."""
        namespaces = f"/proc/{self.init.pid}/ns"
        return ["nsenter", f"--net={namespaces}/net", f"--mount={namespaces}/mnt", f"--pid={namespaces}/pid_for_children"]

    def run(self, *command):
        return run(*self.entrance, *command)

    def keep_volumes_on_disk(self):
        """Call it before the node has pods. Otherwise an emptyDir is in memory, and its files count against a container's limit."""
        self.disk.mkdir()
        self.run("mount", "--bind", self.disk, "/var/lib/kubelet/pods")

    # --- power ---

    @property
    def has_power(self):
        return self.init is not None

    def power_on(self):
        for folder in self.cgroup_folders():
            folder.mkdir()

        self.init = subprocess.Popen(["unshare", *NAMESPACES, INIT, self.lib, self.log], stdout=subprocess.PIPE, text=True)
        assert self.init.stdout.readline() == "up\n", f"{self.name} does not boot"

        self.lay_cable()
        self.start_containerd()
        self.start_kubelet()

    def power_off(self):
        # The cable goes first, or the kernel would close the connections of the dying pods politely.
        run("ip", "link", "delete", self.name)

        self.init.kill()
        self.init.communicate()
        self.init = None

        # A cgroup can be removed only once it is empty.
        def remove_cgroups():
            attempt("find", *self.cgroup_folders(), "-depth", "-type", "d", "-delete")
            return not any(folder.exists() for folder in self.cgroup_folders())

        until(f"the containers of {self.name} to end", remove_cgroups)

    def cgroup_folders(self):
        """Hierarchies of version 1 may be links to one another."""
        return {Path(hierarchy).resolve() / self.cgroup for hierarchy in os.environ["CGROUP_HIERARCHIES"].split()}

    def start_containerd(self):
        self.containerd = Daemon(f"containerd-{self.name}", *self.entrance, "containerd", f"--config={ETC}/containerd.toml")
        self.containerd.start()
        self.containerd.await_start(lambda: attempt(*self.entrance, "ctr", "version").returncode == 0)

        if not self.has_images:
            for archive in images.ARCHIVES.iterdir():
                self.run("ctr", "--namespace=k8s.io", "images", "import", archive)
            self.has_images = True

    def start_kubelet(self):
        labels = ",".join(f"{name}={value}" for name, value in self.labels.items())
        files = ["--config=/var/lib/node/kubelet.yaml", f"--kubeconfig={KUBECONFIG}"]
        identity = [f"--hostname-override={self.name}", f"--node-ip={self.address}", f"--node-labels={labels}"]
        environment = ["env", "DBUS_SYSTEM_BUS_ADDRESS=unix:path=/var/lib/node/bus"]

        self.kubelet = Daemon(f"kubelet-{self.name}", *self.entrance, *environment, "kubelet", *files, *identity)
        self.kubelet.start()

    # --- the network ---

    def lay_cable(self):
        far_end = ["name", "eth0", "address", NODE_MAC, "netns", str(self.init.pid)]
        run("ip", "link", "add", self.name, "address", HUB_MAC, "type", "veth", "peer", *far_end)

        self.run("ip", "address", "add", f"{self.address}/32", "dev", "eth0")
        self.run("ip", "link", "set", "eth0", "up")
        self.run("ip", "neighbour", "replace", HUB_IP, "lladdr", HUB_MAC, "dev", "eth0", "nud", "permanent")
        self.run("ip", "route", "add", "default", "via", HUB_IP, "dev", "eth0", "onlink")
        self.plug_in()

    def plug_in(self):
        run("ip", "link", "set", self.name, "up")
        run("ip", "neighbour", "replace", self.address, "lladdr", NODE_MAC, "dev", self.name, "nud", "permanent")
        run("ip", "route", "replace", self.network, "via", self.address, "dev", self.name, "onlink", "src", HUB_IP)

    def unplug(self):
        """Cuts the node off from the others, the API server and DNS. Its pods keep running."""
        run("ip", "link", "set", self.name, "down")

    def lose_route_to(self, other):
        """The node stays healthy, but its pods and those of the other cannot talk."""
        self.run("ip", "route", "add", "blackhole", other.network)

    def regain_route_to(self, other):
        self.run("ip", "route", "delete", "blackhole", other.network)

    # --- as Kubernetes sees it ---

    def await_ready(self):
        def is_up():
            # Now and then a kubelet crashes from a race in its own start, and systemd would start it again.
            self.kubelet.start()
            return self.is_ready()

        until(f"{self.name} to be ready", is_up)

    def is_ready(self):
        """The node has registered, and has none of the taints by which Kubernetes keeps pods off an unfit one."""
        status, node = cluster.request("GET", f"/api/v1/nodes/{self.name}")
        return status == 200 and not any(it["key"].startswith("node.kubernetes.io/") for it in node["spec"].get("taints", []))
