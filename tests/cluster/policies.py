"""What the network policies of a namespace say. This cluster stores them, but does not enforce them."""

from harness.manifests import selects


def policies(group):
    return {it["metadata"]["name"]: it["spec"] for it in group.get("networkpolicies", "apis/networking.k8s.io/v1")}


def matches(selector, labels):
    return selects(selector, {"spec": {"template": {"metadata": {"labels": labels}}}})


def allows(rule, caller_labels, port):
    is_from_caller = "from" not in rule or any(matches(it["podSelector"], caller_labels) for it in rule["from"])
    ranges = [(it["port"], it.get("endPort", it["port"])) for it in rule["ports"] if it["protocol"] == "TCP"]
    return is_from_caller and any(first <= port <= last for first, last in ranges)


def admits(group, caller_labels, port):
    """Whether a pod of the namespace with these labels may call the group on this TCP port."""
    labels = group.pods()[0]["metadata"]["labels"]
    covering = [it for it in policies(group).values() if matches(it["podSelector"], labels)]
    return not covering or any(allows(rule, caller_labels, port) for it in covering for rule in it.get("ingress", []))
