"""The library chart refuses the rollouts that check-rollouts refuses. It renders the user's file again for that, which must do no harm.

Usage: tests/deploy/rollouts.py    Needs PyYAML, kubectl, and `.ci/install helm helm3`.
The last line is the verdict: "chart's rollouts: N passed, N failed".
"""

import json
import re
import shutil
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

import yaml
from harness import ROOT
from harness.commands import output_of
from harness.manifests import (
    layer,
    objects_in,
    pod_of,
    try_helm,
    try_to_kustomize,
    try_to_template,
    write_chart,
)
from harness.report import check, run_tests, same, suite, tests_in

HELMS = ["helm", "helm3"]
LIBRARY = ROOT / "deploy/helm"
REFUSAL = "every rollout loses the map"
OBJECTS = '{{ include "gossip-sidecar.objects" . }}'
RECREATE = {"strategy": {"type": "Recreate"}}
UNCHECKED = {"gossip-sidecar/rollouts": "unchecked"}
MEMBER = {"gossip-sidecar/role": "member"}


def rolling(unavailable, **others):
    return {"updateStrategy": {"rollingUpdate": {"maxUnavailable": unavailable, **others}}}


LOSING = [
    ("Deployment", RECREATE | {"replicas": 3}),
    ("StatefulSet", {}),
    ("StatefulSet", {"replicas": None}),
    ("StatefulSet", {"replicas": 1}),
    ("StatefulSet", {"replicas": 3, "updateStrategy": {"type": "Recreate"}}),
    ("StatefulSet", {"replicas": 3} | rolling("100%")),
    ("StatefulSet", {"replicas": 3} | rolling(3, partition=0)),
    ("StatefulSet", {"replicas": 9} | rolling(10)),
    ("StatefulSet", {"replicas": 45} | rolling(1_000_000)),
    ("DaemonSet", rolling("100%", maxSurge="0%")),
    ("DaemonSet", rolling(5000)),
]

KEEPING = [
    ("Deployment", {"strategy": None}),
    ("Deployment", {"replicas": 1, "strategy": {"rollingUpdate": {"maxUnavailable": "100%", "maxSurge": 0}}}),
    ("Deployment", {"replicas": 2, "strategy": {"rollingUpdate": {"maxUnavailable": 2}}}),
    ("StatefulSet", {"replicas": 0} | rolling(2)),
    ("StatefulSet", {"replicas": 2, "updateStrategy": None}),
    ("StatefulSet", {"replicas": 2} | rolling("99%")),
    ("StatefulSet", {"replicas": 10} | rolling(9)),
    ("StatefulSet", {"replicas": 3} | rolling("100%", partition=1)),
    ("DaemonSet", {"updateStrategy": {"rollingUpdate": None}}),
    ("DaemonSet", rolling("10%")),
    ("DaemonSet", rolling(4999)),
    ("DaemonSet", {"updateStrategy": rolling("100%")["updateStrategy"] | {"type": "OnDelete"}}),
]


def workload(kind="Deployment", spec=None, name="web", labels=None, context=".", note="none"):
    """A template. Without a spec, its strategy is the value `strategy`. The name and the note may be actions."""
    fields = [f"{key}: {json.dumps(value)}" for key, value in (spec or {}).items()]
    if spec is None:
        fields = ["strategy: {type: {{ (CONTEXT).Values.strategy }} }"]

    lines = [
        "apiVersion: apps/v1",
        f"kind: {kind}",
        "metadata:",
        "  name: {{ (CONTEXT).Chart.Name }}-" + name,
        f"  labels: {json.dumps(labels or {})}",
        f"  annotations: {{note: '{note}'}}",
        "spec:",
        *(f"  {it}" for it in fields),
        "  template:",
        "    metadata:",
        '      labels: {{- include "gossip-sidecar.labels" (CONTEXT) | nindent 8 }}',
        "    spec:",
        '      initContainers: {{- include "gossip-sidecar.container" (CONTEXT) | nindent 8 }}',
        '      volumes: {{- include "gossip-sidecar.volumes" (CONTEXT) | nindent 8 }}',
    ]
    return "\n".join(lines).replace("(CONTEXT)", f"({context})") + "\n"


def documents(*texts):
    return "---\n".join(texts)


def in_group(name, text):
    return '{{ $_ := set (index .Values "gossip-sidecar") "group" "' + name + '" }}\n' + text


def define(name, text):
    return '{{- define "' + name + '" }}\n' + text + "{{- end }}\n"


def after(actions, **options):
    """A workload with these actions above it."""
    return "".join("{{- " + it + " }}\n" for it in actions) + workload(**options)


def for_each_worker(*actions, **options):
    opening = "{{- range $name, $worker := .Values.workers }}\n---\n"
    return opening + "".join("{{- " + it + " }}\n" for it in actions) + workload(name="{{ $name }}", **options) + "{{- end }}\n"


@dataclass
class Shape:
    """A way to write a chart. Helm renders gossip.yaml after web.yaml, and before deployment.yaml, so the template's name matters."""

    template: str
    is_read_as: tuple = ("deployment.yaml", "web.yaml")
    renders_as: tuple = ("deployment.yaml", "web.yaml")
    files: dict = field(default_factory=dict)


VALUES = {
    "strategy": "RollingUpdate",
    "workers": {"mail": {"queue": "out"}, "report": {"queue": "slow"}},
    "hosts": "a,b",
    "args": ["serve"],
    "nothing": None,
    "text": "{{ .Release.Name }}",
    "db": {"port": 1},
}
CONFIG_MAP = "apiVersion: v1\nkind: ConfigMap\nmetadata: {name: notes}\ndata:\n  text: |\n    ---\n    gossip-sidecar/group: [\n"
LATE = ("deployment.yaml",)
FEW_KEYS = 'dict "Values" .Values "Release" .Release "Chart" .Chart "Subcharts" .Subcharts'
DATABASE = "kind: StatefulSet\napiVersion: apps/v1\nmetadata: {name: database}\nspec: {replicas: 1, template: {metadata: null}}\n"

SHAPES = {
    "a counter": Shape(after(['$_ := set .Values "n" (add1 .Values.n)'], note="{{ .Values.n }}")),
    "a list that grows": Shape(after(['$_ := set .Values "args" (append .Values.args "-v")'], note="{{ .Values.args }}")),
    "a change after the include": Shape(workload() + '{{ $_ := set .Values.db "port" (add1 .Values.db.port) }}# {{ .Values.db.port }}'),
    "merged defaults": Shape(after(['$_ := mergeOverwrite .Values (dict "db" (dict "user" "shop"))'], note="{{ .Values.db }}")),
    "counters outside the values": Shape(
        workload() + "".join(f'{{{{ $_ := set {it} "n" (add1 {it}.n) }}}}# {{{{ {it}.n }}}}\n' for it in ["$", "$.Release", "$.Template"])
    ),
    "a random value": Shape(
        after(['$first := randAlphaNum 9', '$_ := set .Values "token" $first'])
        + '# {{ eq $first .Values.token }}{{ $_ := unset .Values "token" }}'
    ),
    "a value that is converted": Shape(after(['$_ := set .Values "hosts" (splitList "," .Values.hosts)']), renders_as=LATE),
    "a value that is used up": Shape(after(['$_ := required "no hosts" .Values.hosts', '$_ = unset .Values "hosts"']), renders_as=LATE),
    "a guard against repeats": Shape(
        after(['if .Values.seen }}{{ fail "twice" }}{{ end', '$_ := set .Values "seen" true']), renders_as=LATE
    ),
    "a value from an earlier file": Shape(
        workload(note='{{ required "no owner" .Values.owner }} {{ required "no team" $.team }}'),
        files={"zz.yaml": '{{ $_ := set .Values "owner" "sales" }}{{ $_ = set $ "team" "web" }}'},
    ),
    "an object that cannot be copied": Shape(
        workload(note='{{ if lt $.release.Major 1 }}{{ fail "too old" }}{{ end }}'),
        is_read_as=(),
        files={"zz.yaml": '{{ $_ := set $ "release" (semver "1.2.3") }}'},
    ),
    "a value for a subchart": Shape(
        after(['$_ := set .Values.common "port" 80'], note='{{ required "no" .Subcharts.common.Values.port }}')
    ),
    "a checksum of the values": Shape(workload() + "# {{ toYaml .Values | sha256sum }}"),
    "a checksum of another file": Shape(
        workload(note='{{ include (print .Template.BasePath "/notes.yaml") . | sha256sum }}'), files={"notes.yaml": CONFIG_MAP}
    ),
    "several documents": Shape(documents("", "# only a comment\n", CONFIG_MAP, DATABASE, workload(), "")),
    "separators with comments": Shape("--- # first\n" + CONFIG_MAP + "---   # second\n" + workload() + "...\n"),
    "Windows line ends": Shape(documents(CONFIG_MAP, workload(), DATABASE).replace("\n", "\r\n")),
    "a List": Shape(define("item", workload()) + '\n{apiVersion: v1, kind: List, items: [{{ include "item" . | fromYaml | toJson }}]}'),
    "a loop": Shape(for_each_worker(context="$")),
    "a loop that changes the root": Shape(for_each_worker('$_ := set $ "worker" $worker', context="$", note="{{ $.worker.queue }}")),
    "a loop that merges a context": Shape(for_each_worker('$own := merge (dict "worker" $worker) $', context="$own")),
    "a loop with values for each": Shape(
        for_each_worker('$own := set (omit $) "Values" (omit $.Values "workers")', context="$own") + "# {{ .Values.workers.mail.queue }}",
        is_read_as=LATE,
    ),
    "a loop over deep copies": Shape(for_each_worker("$own := deepCopy $", '$_ := unset $own.Values "db"', context="$own"), is_read_as=()),
    "values that contain the root": Shape(
        for_each_worker('$_ := set $worker "root" $', context="$worker.root")
        + '{{ range .Values.workers }}{{ $_ := unset . "root" }}{{ end }}',
        is_read_as=LATE,
    ),
    "a named template with a dict": Shape(
        '{{ include "web" (dict "root" $) }}', files={"_web.tpl": define("web", workload(context=".root"))}
    ),
    "a library chart": Shape('{{ include "common.deployment" . }}'),
    "a dict without the file's name": Shape(workload(context=FEW_KEYS), is_read_as=()),
    "a dict with a made-up name": Shape(workload(context=FEW_KEYS + ' "Template" (dict "Name" "any")'), is_read_as=()),
    "a dict without Capabilities": Shape(
        workload(context=FEW_KEYS + ' "Template" .Template', note="{{ .Capabilities.KubeVersion.Major }}"), is_read_as=LATE
    ),
    "an include inside tpl": Shape("{{ tpl `" + workload() + "` . }}"),
    "Helm's functions and objects": Shape(
        workload(
            note='{{ tpl .Values.text . }} {{ lookup "v1" "Secret" "shop" "key" }} {{ .Files.Get "values.yaml" | sha256sum }}'
            ' {{ .Capabilities.APIVersions.Has "v1" }} {{ dig "db" "port" 0 .Values.AsMap }} {{ len $.AsMap }} {{ .Values.missing }}'
        )
    ),
}

# The text of a shape, and the name of its template, by the name of the subchart that has it.
SUBCHARTS = {f"shape-{number}-{Path(name).stem}": (text, name) for number, text in enumerate(SHAPES) for name in SHAPES[text].renders_as}


def chart_of(files, values=None, library=LIBRARY, name="my-shop"):
    """The folder of a chart with these templates, which also depends on the library chart `common`."""
    folder = Path(tempfile.mkdtemp(dir=TOP)) / name
    write_chart(folder, "", [library, TOP / "common"], VALUES | (values or {}))
    for file, text in files.items():
        (folder / "templates" / file).write_text(text, newline="")
    return folder


def verdict(done):
    if done.returncode == 0:
        return "renders"
    return "refused" if REFUSAL in done.stderr else done.stderr


def check_verdict(text, chart, expected, values=None):
    found = [verdict(try_to_template(helm, chart, "my-shop", values or {})) for helm in HELMS]
    same(f"{text}: {expected}", found, [expected] * len(HELMS))


def check_file(text, template, expected, values=None):
    check_verdict(text, chart_of({"web.yaml": template}, values), expected)


def test_the_chart_and_kustomize_agree():
    cases = [(*it, {}, "refused") for it in LOSING] + [(*it, {}, "renders") for it in KEEPING]
    cases += [("Deployment", RECREATE, UNCHECKED, "renders"), ("Deployment", RECREATE, MEMBER, "renders")]

    # Each case is a group of its own, and the chart's message has a line for each group that it refuses.
    texts = [in_group(f"case-{number}", workload(*case[:2], f"case-{number}", case[2])) for number, case in enumerate(cases)]
    chart = chart_of({"web.yaml": documents(*texts)})
    messages = [try_to_template(helm, chart, "my-shop", {}).stderr for helm in HELMS]

    for number, (kind, spec, labels, expected) in enumerate(cases):
        # With this label, check-rollouts judges a workload that has passed through no component.
        metadata = {"name": "web", "labels": labels | {"gossip-sidecar/workload": "web"}}
        document = {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}
        built = try_to_kustomize(layer([document], transformers=["../deploy/check-rollouts"]))

        found = [verdict(built), *("refused" if f"The {kind} my-shop-case-{number} has" in it else "renders" for it in messages)]
        same(f"a {kind} with {spec | labels}: {expected}", found, [expected] * 3)


def test_each_cure_of_the_message_works():
    chart = chart_of({"deployment.yaml": workload(spec=RECREATE), "gossip.yaml": OBJECTS})

    for helm in HELMS:
        said = try_to_template(helm, chart, "my-shop", {}).stderr
        check("The Deployment my-shop-web has the strategy Recreate" in said, f"{helm} names the workload and the cause", said)

        snapshots = yaml.safe_load(re.search(r"gossip-sidecar\.snapshots to (\{.*?\}\})", said)[1])
        snapshots["claim"] |= yaml.safe_load(re.search(r"add (accessMode: \w+)", said)[1])
        rendered = objects_in(output_of(try_to_template(helm, chart, "my-shop", {"gossip-sidecar": {"snapshots": snapshots}})))
        web, claim = (next(it for it in rendered if it["kind"] == kind) for kind in ["Deployment", "PersistentVolumeClaim"])
        found = pod_of(web)["spec"]["volumes"][-1]["persistentVolumeClaim"]["claimName"], claim["spec"]["accessModes"]
        same("its values give the pods a claim that they can share", found, (claim["metadata"]["name"], ["ReadWriteMany"]))

        same("its label is the one that passes", yaml.safe_load(re.search(r"add (\S+ \w+) to the labels", said)[1]), UNCHECKED)


def test_only_a_claim_keeps_the_map():
    recreating = workload(spec=RECREATE)
    check_file("an emptyDir", recreating, "refused", {"gossip-sidecar": {"snapshots": {"enabled": True}}})
    check_file("an existing claim", recreating, "renders", {"gossip-sidecar": {"snapshots": {"enabled": True, "claim": {"existing": "a"}}}})
    check_file("no sidecar", recreating, "renders", {"gossip-sidecar": {"enabled": False}})

    for name, expected in [("gossip-snapshot", "renders"), ("data", "refused")]:
        own = f"        - {{name: {name}, persistentVolumeClaim: {{claimName: mine}}}}\n"
        check_file(f"the user's own claim as the volume {name}", recreating + own, expected)


def test_another_workload_of_the_group_keeps_the_map():
    worker = workload(spec=RECREATE, name="worker")
    check_file("a rolling workload later in the file", documents(worker, workload()), "renders")
    check_verdict("one in an earlier file", chart_of({"web.yaml": workload(), "beat.yaml": worker}), "renders")

    check_file("one without replicas", documents(worker, workload(spec={"replicas": 0})), "refused")
    check_file("a Job", documents(worker, workload("Job", {})), "refused")
    check_file("a member, as with kustomize", documents(worker, workload(labels=MEMBER)), "refused")
    check_file("one of another group", documents(in_group("first", worker), in_group("second", workload())), "refused")


def test_an_autoscaler_may_keep_several_pods():
    scaled = workload("StatefulSet", {})
    check_file("a minimum of two in the values", scaled, "renders", {"autoscaling": {"enabled": True, "minReplicas": 2}})
    check_file("a minimum of one", scaled, "refused", {"autoscaling": {"enabled": True, "minReplicas": 1, "maxReplicas": 9}})
    check_file("a minimum beside `replicas: 1`", workload("StatefulSet", {"replicas": 1}), "refused", {"autoscaling": {"minReplicas": 2}})

    keda = "apiVersion: keda.sh/v1alpha1\nkind: ScaledObject\nmetadata: {name: web}\nspec: {minReplicaCount: 10}\n"
    check_file("a minimum in the same file", documents(scaled, keda), "renders")


def test_each_shape_renders_as_without_the_check():
    checked, unchecked = umbrella_of_shapes(LIBRARY), umbrella_of_shapes(library_without_the_check())

    for helm in HELMS:
        found, expected = (output_of(try_to_template(helm, it, "my-shop", {})).split("\n# Source: ") for it in [checked, unchecked])
        check(len(expected) > len(SUBCHARTS), f"{helm} renders the shapes", expected)
        same("and the check changes none of them", [ours for ours, theirs in zip(found, expected, strict=True) if ours != theirs], [])


def test_each_shape_is_judged_if_it_can_be_read():
    """Helm's lint logs each `fail`, and goes on."""
    umbrella = umbrella_of_shapes(LIBRARY)
    (umbrella / "values.yaml").write_text(json.dumps({it: {"strategy": "Recreate"} for it in SUBCHARTS}))
    logs = [try_helm(helm, "lint", umbrella).stderr for helm in HELMS]

    for subchart, (text, name) in SUBCHARTS.items():
        expected = "refused" if name in SHAPES[text].is_read_as else "renders"
        found = ["refused" if re.search(rf"The Deployment {subchart}-\w+ has the strategy Recreate", it) else "renders" for it in logs]
        same(f"{text} in {name}, with Recreate: {expected}", found, [expected] * len(HELMS))


def test_a_change_that_is_made_twice_refuses_nothing():
    lowering = '{{- $_ := set .Values "replicas" (sub .Values.replicas 1) }}\n'
    template = lowering + workload("StatefulSet", {"replicas": 0}).replace("replicas: 0", "replicas: {{ .Values.replicas }}")

    for name in ["deployment.yaml", "web.yaml"]:
        check_verdict(f"three replicas less one in {name}", chart_of({name: template, "gossip.yaml": OBJECTS}), "renders", {"replicas": 3})


def test_the_pages_way_out_for_a_file_that_renders_only_once():
    [context] = re.findall(r'`include "gossip-sidecar.container" \((.*?)\)`', (ROOT / "docs/internals/CHART.md").read_text())
    check_file("a converted value", after(['$_ := set .Values "hosts" (splitList "," .Values.hosts)'], context=context), "renders")


def test_each_alias_of_a_subchart_is_judged_by_its_own_values():
    umbrella = umbrella_of([chart_of({"deployment.yaml": workload(), "gossip.yaml": OBJECTS})])
    about = json.loads((umbrella / "Chart.yaml").read_text())
    about["dependencies"] = [about["dependencies"][0] | {"alias": it} for it in ["eu", "us"]]
    (umbrella / "Chart.yaml").write_text(json.dumps(about))

    check_verdict("two aliases", umbrella, "renders")
    for alias in ["eu", "us"]:
        check_verdict(f"Recreate under the alias {alias}", umbrella, "refused", {alias: {"strategy": "Recreate"}})


def test_a_file_is_rendered_only_once_more():
    """Helm's lint logs each `required` that lacks its value, and goes on."""
    workers = {f"worker-{number}": {} for number in range(20)}
    counted = '{{ required "the file is rendered" "" }}\n'

    for context, renderings in [("$", 2), ('merge (dict "worker" $worker) $', 2), ("deepCopy $", 1)]:
        chart = chart_of({"deployment.yaml": counted + for_each_worker(context=context), "gossip.yaml": OBJECTS}, {"workers": workers})
        found = [try_helm(helm, "lint", chart).stderr.count("the file is rendered") for helm in HELMS]
        same(f"twenty workloads that pass `{context}`", found, [renderings] * len(HELMS))


def umbrella_of_shapes(library):
    """One chart has them all, since it takes Helm longer to start than to render."""
    charts = []
    for subchart, (text, name) in SUBCHARTS.items():
        files = {name: SHAPES[text].template, "gossip.yaml": OBJECTS} | SHAPES[text].files
        charts.append(chart_of(files, library=library, name=subchart))
    return umbrella_of(charts)


def umbrella_of(subcharts):
    folder = Path(tempfile.mkdtemp(dir=TOP)) / "all"
    write_chart(folder, "", subcharts)
    return folder


def library_without_the_check():
    folder = shutil.copytree(LIBRARY, TOP / "unchecked")
    (folder / "templates/_rollouts.tpl").write_text(define("gossip-sidecar.checkRollouts", "") + define("gossip-sidecar.keepContext", ""))
    return folder


def write_common_chart():
    folder = TOP / "common"
    (folder / "templates").mkdir(parents=True)
    (folder / "Chart.yaml").write_text("{apiVersion: v2, type: library, name: common, version: 1.0.0}")
    (folder / "values.yaml").write_text("{port: 0}")
    (folder / "templates/_deployment.tpl").write_text(define("common.deployment", workload()))


with suite("chart's rollouts"), tempfile.TemporaryDirectory() as top:
    TOP = Path(top)
    write_common_chart()
    run_tests(tests_in(globals()))
