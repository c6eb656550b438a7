"""The library chart refuses the rollouts that check-rollouts refuses. It renders the user's file again for that, which must do no harm."""

import json
import re
import shutil
import tempfile
from dataclasses import dataclass, field
from pathlib import Path

import pytest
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


class Charts:
    """Writes charts, each into a new folder, and returns that folder."""

    def __init__(self, top):
        self.top = top

        self.common = top / "common"
        (self.common / "templates").mkdir(parents=True)
        (self.common / "Chart.yaml").write_text("{apiVersion: v2, type: library, name: common, version: 1.0.0}")
        (self.common / "values.yaml").write_text("{port: 0}")
        (self.common / "templates/_deployment.tpl").write_text(define("common.deployment", workload()))

    def of(self, files, values=None, library=LIBRARY, name="my-shop"):
        """A chart with these templates, which also depends on the library chart `common`."""
        folder = Path(tempfile.mkdtemp(dir=self.top)) / name
        write_chart(folder, "", [library, self.common], VALUES | (values or {}))
        for file, text in files.items():
            (folder / "templates" / file).write_text(text, newline="")
        return folder

    def of_file(self, template, values=None):
        return self.of({"web.yaml": template}, values)

    def umbrella_of(self, subcharts):
        folder = Path(tempfile.mkdtemp(dir=self.top)) / "all"
        write_chart(folder, "", subcharts)
        return folder

    def umbrella_of_shapes(self, library):
        """One chart has them all, since it takes Helm longer to start than to render."""
        subcharts = []
        for subchart, (text, name) in SUBCHARTS.items():
            files = {name: SHAPES[text].template, "gossip.yaml": OBJECTS} | SHAPES[text].files
            subcharts.append(self.of(files, library=library, name=subchart))
        return self.umbrella_of(subcharts)


@pytest.fixture
def charts(tmp_path):
    return Charts(tmp_path)


def verdict(done):
    if done.returncode == 0:
        return "renders"
    return "refused" if REFUSAL in done.stderr else done.stderr


def assert_verdict(chart, expected, values=None):
    for helm in HELMS:
        assert verdict(try_to_template(helm, chart, "my-shop", values or {})) == expected, helm


def test_the_chart_and_kustomize_agree(charts):
    cases = [(*it, {}, "refused") for it in LOSING] + [(*it, {}, "renders") for it in KEEPING]
    cases += [("Deployment", RECREATE, UNCHECKED, "renders"), ("Deployment", RECREATE, MEMBER, "renders")]

    # Each case is a group of its own, and the chart's message has a line for each group that it refuses.
    texts = [in_group(f"case-{number}", workload(*case[:2], f"case-{number}", case[2])) for number, case in enumerate(cases)]
    chart = charts.of({"web.yaml": documents(*texts)})
    messages = [try_to_template(helm, chart, "my-shop", {}).stderr for helm in HELMS]

    for number, (kind, spec, labels, expected) in enumerate(cases):
        # With this label, check-rollouts judges a workload that has passed through no component.
        metadata = {"name": "web", "labels": labels | {"gossip-sidecar/workload": "web"}}
        document = {"apiVersion": "apps/v1", "kind": kind, "metadata": metadata, "spec": spec}
        built = try_to_kustomize(layer([document], transformers=["../deploy/check-rollouts"]))

        found = [verdict(built), *("refused" if f"The {kind} my-shop-case-{number} has" in it else "renders" for it in messages)]
        assert found == [expected] * 3, f"a {kind} with {spec | labels}: {expected}"


@pytest.mark.parametrize("helm", HELMS)
def test_each_cure_of_the_message_works(charts, helm):
    chart = charts.of({"deployment.yaml": workload(spec=RECREATE), "gossip.yaml": OBJECTS})

    said = try_to_template(helm, chart, "my-shop", {}).stderr
    assert "The Deployment my-shop-web has the strategy Recreate" in said

    snapshots = yaml.safe_load(re.search(r"gossip-sidecar\.snapshots to (\{.*?\}\})", said)[1])
    snapshots["claim"] |= yaml.safe_load(re.search(r"add (accessMode: \w+)", said)[1])
    rendered = objects_in(output_of(try_to_template(helm, chart, "my-shop", {"gossip-sidecar": {"snapshots": snapshots}})))
    web, claim = (next(it for it in rendered if it["kind"] == kind) for kind in ["Deployment", "PersistentVolumeClaim"])
    found = pod_of(web)["spec"]["volumes"][-1]["persistentVolumeClaim"]["claimName"], claim["spec"]["accessModes"]
    assert found == (claim["metadata"]["name"], ["ReadWriteMany"]), "its values give the pods a claim that they can share"

    assert yaml.safe_load(re.search(r"add (\S+ \w+) to the labels", said)[1]) == UNCHECKED, "its label is the one that passes"


RECREATING = workload(spec=RECREATE)
WORKER = workload(spec=RECREATE, name="worker")
SCALED = workload("StatefulSet", {})
KEDA = "apiVersion: keda.sh/v1alpha1\nkind: ScaledObject\nmetadata: {name: web}\nspec: {minReplicaCount: 10}\n"


@pytest.mark.parametrize(
    ("values", "expected"),
    [
        pytest.param({"snapshots": {"enabled": True}}, "refused", id="an emptyDir"),
        pytest.param({"snapshots": {"enabled": True, "claim": {"existing": "a"}}}, "renders", id="an existing claim"),
        pytest.param({"enabled": False}, "renders", id="no sidecar"),
    ],
)
def test_only_a_claim_keeps_the_map(charts, values, expected):
    assert_verdict(charts.of_file(RECREATING, {"gossip-sidecar": values}), expected)


@pytest.mark.parametrize(("volume", "expected"), [("gossip-snapshot", "renders"), ("data", "refused")])
def test_the_users_own_claim_counts_only_as_the_volume_for_snapshots(charts, volume, expected):
    own = f"        - {{name: {volume}, persistentVolumeClaim: {{claimName: mine}}}}\n"
    assert_verdict(charts.of_file(RECREATING + own), expected)


@pytest.mark.parametrize(
    ("files", "expected"),
    [
        pytest.param({"web.yaml": documents(WORKER, workload())}, "renders", id="a rolling workload later in the file"),
        pytest.param({"web.yaml": workload(), "beat.yaml": WORKER}, "renders", id="one in an earlier file"),
        pytest.param({"web.yaml": documents(WORKER, workload(spec={"replicas": 0}))}, "refused", id="one without replicas"),
        pytest.param({"web.yaml": documents(WORKER, workload("Job", {}))}, "refused", id="a Job"),
        pytest.param({"web.yaml": documents(WORKER, workload(labels=MEMBER))}, "refused", id="a member, as with kustomize"),
        pytest.param({"web.yaml": documents(in_group("first", WORKER), in_group("second", workload()))}, "refused", id="another group"),
    ],
)
def test_another_workload_of_the_group_keeps_the_map(charts, files, expected):
    assert_verdict(charts.of(files), expected)


@pytest.mark.parametrize(
    ("template", "values", "expected"),
    [
        pytest.param(SCALED, {"autoscaling": {"enabled": True, "minReplicas": 2}}, "renders", id="a minimum of two in the values"),
        pytest.param(SCALED, {"autoscaling": {"enabled": True, "minReplicas": 1, "maxReplicas": 9}}, "refused", id="a minimum of one"),
        pytest.param(workload("StatefulSet", {"replicas": 1}), {"autoscaling": {"minReplicas": 2}}, "refused", id="beside one replica"),
        pytest.param(documents(SCALED, KEDA), None, "renders", id="a minimum in the same file"),
    ],
)
def test_an_autoscaler_may_keep_several_pods(charts, template, values, expected):
    assert_verdict(charts.of_file(template, values), expected)


def test_each_shape_renders_as_without_the_check(charts):
    without = shutil.copytree(LIBRARY, charts.top / "unchecked")
    (without / "templates/_rollouts.tpl").write_text(define("gossip-sidecar.checkRollouts", "") + define("gossip-sidecar.keepContext", ""))
    checked, unchecked = charts.umbrella_of_shapes(LIBRARY), charts.umbrella_of_shapes(without)

    for helm in HELMS:
        found, expected = (output_of(try_to_template(helm, it, "my-shop", {})).split("\n# Source: ") for it in [checked, unchecked])
        assert len(expected) > len(SUBCHARTS), f"{helm} renders the shapes"
        assert [ours for ours, theirs in zip(found, expected, strict=True) if ours != theirs] == [], helm


def test_each_shape_is_judged_if_it_can_be_read(charts):
    """Helm's lint logs each `fail`, and goes on."""
    umbrella = charts.umbrella_of_shapes(LIBRARY)
    (umbrella / "values.yaml").write_text(json.dumps({it: {"strategy": "Recreate"} for it in SUBCHARTS}))
    logs = [try_helm(helm, "lint", umbrella).stderr for helm in HELMS]

    for subchart, (text, name) in SUBCHARTS.items():
        expected = "refused" if name in SHAPES[text].is_read_as else "renders"
        found = ["refused" if re.search(rf"The Deployment {subchart}-\w+ has the strategy Recreate", it) else "renders" for it in logs]
        assert found == [expected] * len(HELMS), f"{text} in {name}, with Recreate: {expected}"


@pytest.mark.parametrize("name", ["deployment.yaml", "web.yaml"])
def test_a_change_that_is_made_twice_refuses_nothing(charts, name):
    lowering = '{{- $_ := set .Values "replicas" (sub .Values.replicas 1) }}\n'
    template = lowering + workload("StatefulSet", {"replicas": 0}).replace("replicas: 0", "replicas: {{ .Values.replicas }}")

    assert_verdict(charts.of({name: template, "gossip.yaml": OBJECTS}), "renders", {"replicas": 3})


def test_the_pages_way_out_for_a_file_that_renders_only_once(charts):
    [context] = re.findall(r'`include "gossip-sidecar.container" \((.*?)\)`', (ROOT / "docs/internals/CHART.md").read_text())
    template = after(['$_ := set .Values "hosts" (splitList "," .Values.hosts)'], context=context)
    assert_verdict(charts.of_file(template), "renders")


def test_each_alias_of_a_subchart_is_judged_by_its_own_values(charts):
    umbrella = charts.umbrella_of([charts.of({"deployment.yaml": workload(), "gossip.yaml": OBJECTS})])
    about = json.loads((umbrella / "Chart.yaml").read_text())
    about["dependencies"] = [about["dependencies"][0] | {"alias": it} for it in ["eu", "us"]]
    (umbrella / "Chart.yaml").write_text(json.dumps(about))

    assert_verdict(umbrella, "renders")
    for alias in ["eu", "us"]:
        assert_verdict(umbrella, "refused", {alias: {"strategy": "Recreate"}})


@pytest.mark.parametrize(("context", "renderings"), [("$", 2), ('merge (dict "worker" $worker) $', 2), ("deepCopy $", 1)])
def test_a_file_is_rendered_only_once_more(charts, context, renderings):
    """Helm's lint logs each `required` that lacks its value, and goes on."""
    workers = {f"worker-{number}": {} for number in range(20)}
    counted = '{{ required "the file is rendered" "" }}\n'

    chart = charts.of({"deployment.yaml": counted + for_each_worker(context=context), "gossip.yaml": OBJECTS}, {"workers": workers})
    found = [try_helm(helm, "lint", chart).stderr.count("the file is rendered") for helm in HELMS]
    assert found == [renderings] * len(HELMS)
