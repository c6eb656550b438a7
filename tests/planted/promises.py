"""The promises to break. Each entry has a finding: what a suite must print about the broken program, as a regular expression."""

import sys

from harness import ROOT
from mutations.mutants import Mutation, start

# Most are found in the first episodes. The limit is for those that require a rare coincidence.
HISTORY = ["--history", "--seconds", "600", "--episodes"]


class Fault(Mutation):
    """A broken promise that the program in tests/faults must find, with these arguments."""

    def __init__(self, name, arguments, finding, file, old, new):
        super().__init__(name, file, old, new)
        self.arguments, self.finding = arguments, finding

    def start(self, copy):
        programs = copy.programs_of(self)
        return start([programs / "faults", "--binary", programs / "gossip-sidecar", "--seed", "1", *self.arguments], copy.folder)


class Change(Mutation):
    """A change of what users of the last release rely on. The tests of tests/released that this -k expression picks must find it."""

    def __init__(self, name, expression, finding, file, old, new):
        super().__init__(name, file, old, new)
        self.expression = expression

        # pytest also shows the source of a failed assert, but only its message begins like this.
        self.finding = f"^E .*{finding}"

    def start(self, copy):
        command = [sys.executable, "-m", "pytest", "tests/released", "-k", self.expression, "--color=no"]
        binary = copy.programs_of(self) / "gossip-sidecar"

        # A broken program makes these wait for what never comes.
        return start(command, ROOT, TEST_BINARY=str(binary), HANG_LIMIT="30s", PYTEST_ADDOPTS="")


def scenario(name, scenario_name, *rest):
    return Fault(name, [scenario_name], *rest)


def history(name, *rest):
    return Fault(name, [*HISTORY, "faults"], *rest)


def absences(name, *rest):
    """The episodes in which pods are away for longer than TOMBSTONE_TTL."""
    return Fault(name, [*HISTORY, "absences"], *rest)


PROMISES = [
    scenario("a node exits before others have its writes", "stranded", "^   FAILED: Lost:", "src/core/gossip/drain.rs",
             "ReplicaAcks::of(members, revision).suffice_for_drain()", "(ReplicaAcks::of(members, revision).suffice_for_drain() || true)"),
    scenario("a write is acknowledged before others have it", "stranded", "^   FAILED: Lost:", "src/http/handler.rs",
             "if node.is_replicated(replication) {", "if node.is_replicated(replication) || true {"),
    history("a node that has just started is ready", "^   FAILED: Early: it was ready", "src/core/gossip/lifecycle/readiness.rs",
            "uptime_ms >= self.timed_out_at_ms(members, uptime_ms)", "uptime_ms * 0 == 0"),
    history("a node that starts says that a key is absent", "^   FAILED: Early: it did not say", "src/core/gossip/lifecycle/readiness.rs",
            "!self.is_ready() && may_have_peers", "false && may_have_peers"),
    # The new pod is ready before it has met anybody. If the old pods do not find it in time, that ends the run before the checker's turn.
    scenario("a DNS answer without the pod is believed", "dns-cache", "^   FAILED: Early|handed over to nobody",
             "src/core/gossip/lifecycle/readiness.rs", "self.stale_dns_at_ms = Some(uptime_ms);", ""),
    scenario("pods that have met do not stay in touch", "dns-cache", "reaches node|handed over to nobody",
             "src/core/gossip/membership/members.rs", "self.unlisted_peers.contacted(now_ms).collect()", "Vec::new()"),
    history("the version that came last wins", "^   FAILED: (Stale|Lost)|same map", "src/core/store/map.rs",
            "Some(ours) if ours.version >= record.version =>", "Some(ours) if ours.version == record.version =>"),
    history("one version names the values of two nodes", "^   FAILED: (Ambiguous|Misordered)|same map", "src/core/store/clock.rs",
            "let version = Version { time, node: self.node };", "let version = Version { time: time | 0x3ff_ffff, node: 0 };"),
    history("a deletion is not told to others", "^   FAILED: (Resurrected|Stale)|same map", "src/core/store/map.rs",
            "Some(ours) => record = make_outlast",
            "_ if record.is_tombstone() => return Merged::Outdated,\n            Some(ours) => record = make_outlast"),
    absences("a rejoining node drops nothing", "^   FAILED: Resurrected", "src/core/exchange/isolation.rs",
             "|| entry.is_tombstone() {", "|| true {"),
    history("If-Match is ignored", "^   FAILED: Condition:", "src/api/preconditions.rs",
            "self.if_match.as_ref().is_some_and(|tags| !tags.include", "self.if_match.as_ref().is_some_and(|tags| false && !tags.include"),
    history("a blocking query sleeps through a change", "^   FAILED: Wait:", "src/http/reads.rs",
            "Topic::Key(keys.concat())", 'Topic::Key(keys.concat() + "x")'),
    history("a blocking query returns at once", "^   FAILED: Wait:", "src/http/reads.rs", "|| !may_wait {", "|| !may_wait || true {"),
    history("a feed goes on behind what its client has", "the feed of node [0-9]+ shows its map", "src/api/feed.rs",
            "(FeedStage::Synced, position.count)", "(FeedStage::Synced, store.changes.count())"),

    Change("an option is gone", "test_commands_do_the_same", "'watch', .*'--changed'", "src/cli/options.rs",
           'switch("changed", ', 'switch("changes", '),
    Change("the help lacks an option", "test_help_lists_every", "no --changed", "src/cli/help/commands.txt", "--changed ", "--changes "),
    Change("the flag of a setting is gone", "test_a_setting_is_parsed_alike and DRAIN_TIMEOUT",
           "drain-timeout 1s .*exit code: 2 instead of 0", "src/cli/command_line.rs",
           "flag(setting) == name", 'flag(setting) == name && name != "drain-timeout"'),
    Change("a metric has another name", "test_a_setting_has_the_same_effect and MY_JOB_NAME", "no gossip_sidecar_dns_failures_total",
           "src/node/metrics.rs", '"dns_failures_total"', '"look_up_failures_total"'),
    Change("a command has another exit code", "test_commands_do_the_same", "exit code: 3 instead of 1", "src/cli/error.rs",
           "Self::Failed => 1,", "Self::Failed => 3,"),
    Change("a new key gets another status", "test_smoke and not minimal", "takes a key: is '200', must be '201'", "src/api/map.rs",
           "Put::Created(version) => (201, version)", "Put::Created(version) => (200, version)"),
    Change("nodes begin with a line that the released version refuses", "test_roll.py and plain", "waited 30 s for",
           "src/core/wire/message.rs", "WIRE_VERSION: u64 = 2;", "WIRE_VERSION: u64 = 3;"),
    Change("an export has no ttl", "test_exports.py", "has ttl and default", "src/cli/commands/scan.rs",
           'text += ",\\"ttl\\":";', 'text += ",\\"expires\\":";'),
    Change("the health port has another path for readiness", "test_the_released_probes", "startupProbe passes", "src/http/reports.rs",
           '"HEAD", "/readyz")', '"HEAD", "/ready")'),
    Change("snapshots begin with another line", "test_snapshot.py", "its file is accepted", "src/core/disk/snapshot.rs",
           '= "gossip-sidecar snapshot 1"', '= "gossip-sidecar snapshot 2"'),
    Change("journals begin with another line", "test_journal.py", "its file is accepted", "src/core/disk/journal.rs",
           '"gossip-sidecar journal 1 "', '"gossip-sidecar journal 2 "'),
    Change("an offer to push is not understood", "test_push.py and pair", "travels by push", "src/core/wire/extension.rs",
           '"?news" => (words', '"?tidings" => (words'),
    Change("the marker of unready files has another name", "test_markers.py", "removes the marker", "src/core/disk/unready_marker.rs",
           '= ".unready"', '= ".early"'),
    Change("the marker of damage has another name", "test_markers.py", "marks the damage", "src/core/disk/volume.rs",
           '= ".damage"', '= ".harm"'),
    Change("the mirror's trees have another name", "test_mirror.py", "continues the folder", "src/cli/commands/mirror/generations.rs",
           '= "..mirror-"', '= "..tree-"'),
    Change("a flag has another reason", "test_routes_answer_the_same", "the routes answer the same", "src/api/flags.rs",
           '\\"reason\\":\\"STATIC\\"', '\\"reason\\":\\"CACHED\\"'),
]
