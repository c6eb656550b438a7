#!/usr/bin/env python3
"""Prints what docker needs to run the sidecar of k8s-deploy.yaml as the kubelet would.

Usage: tests/harness/pod_flags.py NAME NAMESPACE IP    the flags of docker create, one a line

Whatever of security context, resources and environment it does not know is an error, so that nothing is left out unnoticed.
"""

import pathlib
import re
import sys

import yaml

MANIFEST = pathlib.Path(__file__).parent / "../../k8s-deploy.yaml"
UNITS = {"": 1, "Ki": 2**10, "Mi": 2**20, "Gi": 2**30}


def take(mapping, *names):
    """The values of these names; there must be no other."""
    unknown = set(mapping) - set(names)
    if unknown:
        sys.exit(f"pod_flags.py: no docker flag is known for {', '.join(sorted(unknown))}")
    return [mapping.get(name) for name in names]


def quantity(text):
    number, unit = re.fullmatch(r"(\d+)([A-Za-z]*)", text).groups()
    return int(number) * UNITS[unit]


def security_flags(pod, container):
    run_as_non_root, seccomp, sysctls = take(pod, "runAsNonRoot", "seccompProfile", "sysctls")
    non_root, user, group, escalates, read_only, capabilities = take(
        container,
        "runAsNonRoot",
        "runAsUser",
        "runAsGroup",
        "allowPrivilegeEscalation",
        "readOnlyRootFilesystem",
        "capabilities",
    )
    # docker's default profile is what RuntimeDefault means there.
    assert (seccomp, run_as_non_root or non_root, bool(user)) == ({"type": "RuntimeDefault"}, True, True)
    assert take(capabilities, "drop") == [["ALL"]] and escalates is False
    yield from (f"--user={user}:{group}", "--cap-drop=ALL", "--security-opt=no-new-privileges")
    if read_only:
        yield "--read-only"
    for sysctl in sysctls:
        yield f"--sysctl={sysctl['name']}={sysctl['value']}"


def resource_flags(resources):
    requests, limits = take(resources, "requests", "limits")
    # The request for CPU is left out: with it, the sidecar would get a hundredth of what its clients get.
    take(requests, "cpu", "memory")
    memory, cpu_limit = take(limits, "memory", "cpu")
    # Swap is limited too, or the memory were not.
    yield from (f"--memory={quantity(memory)}", f"--memory-swap={quantity(memory)}")
    if cpu_limit:
        yield f"--cpus={int(cpu_limit.removesuffix('m')) / 1000}"


def environment(variables, fields):
    known = {}
    for variable in variables:
        name, value, source = take(variable, "name", "value", "valueFrom")
        if source:
            value = fields[source["fieldRef"]["fieldPath"]]
        known[name] = re.sub(r"\$\((\w+)\)", lambda found: known[found[1]], value)
    return known


def main(name, namespace, ip):
    documents = yaml.safe_load_all(MANIFEST.read_text())
    (pod,) = (it["spec"]["template"]["spec"] for it in documents if it and it["kind"] == "Deployment")
    (sidecar,) = pod["initContainers"]
    fields = {"status.podIP": ip, "metadata.name": name, "metadata.namespace": namespace}
    fields["metadata.labels['batch.kubernetes.io/job-name']"] = ""
    print(*security_flags(pod["securityContext"], sidecar["securityContext"]), sep="\n")
    print(*resource_flags(sidecar["resources"]), sep="\n")
    for variable, value in environment(sidecar["env"], fields).items():
        # A pod does not start while no DNS answers for that name.
        if variable != "READY_DNS_NAME":
            print(f"--env={variable}={value}")


main(*sys.argv[1:])
