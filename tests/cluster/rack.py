"""Nodes and the DNS server of their pods. Most cases share one rack; a case that breaks nodes or DNS has its own."""

from . import cluster
from .dns import Dns
from .nodes import Node

# Kubernetes stops evicting pods in a zone of which most nodes are dead, so the dead nodes of different racks must not add up.
ZONE = "topology.kubernetes.io/zone"
TAINT = "rack"


class Rack:
    def __init__(self, name, node_count, cached_namespaces, domain, is_reserved):
        self.dns = Dns(name, cached_namespaces, domain)

        self.labels = {ZONE: name}
        self.taints = [{"key": TAINT, "value": name, "effect": "NoSchedule"}] if is_reserved else []
        self.nodes = [Node(self.labels, self.taints, self.dns) for _ in range(node_count)]

        # What a pod's spec needs to run here. Any other pod ends up in the rack that is not reserved.
        self.placement = {"nodeSelector": self.labels, "tolerations": self.taints} if is_reserved else {}

    def power_on(self):
        self.dns.start()
        for node in self.nodes:
            node.power_on()

        for node in self.nodes:
            node.await_ready()

    def power_off(self):
        powered = [node for node in self.nodes if node.has_power]

        # No pod is to see another one die.
        for node in powered:
            node.unplug()

        self.dns.kill()
        for node in powered:
            node.power_off()

    def add_node(self):
        node = Node(self.labels, self.taints, self.dns)
        self.nodes.append(node)

        node.power_on()
        node.await_ready()
        return node

    def delete_node(self, node):
        """Tells Kubernetes that a dead node will not return."""
        status, response = cluster.request("DELETE", f"/api/v1/nodes/{node.name}")
        assert status == 200, f"the deletion of {node.name}: {response}"
        self.nodes.remove(node)

    def remove(self):
        self.power_off()
        for node in self.nodes:
            cluster.request("DELETE", f"/api/v1/nodes/{node.name}")
