"""The rules of the stores, and how to remove each. test_mutations.py then expects a test to fail."""

import collections

from . import test_frameworks, test_logins, test_renewals, test_searches, test_visitors

PYTHON, PYTHON_LAYOUT = "python/gossip_sidecar/sessions.py", "python/gossip_sidecar/_session_layout.py"
NODE, NODE_LAYOUT = "node/sessions.mjs", "node/session-layout.mjs"
GO, GO_LAYOUT = "go/sessions.go", "go/session_layout.go"
DJANGO, FLASK = "python/gossip_sidecar/django.py", "python/gossip_sidecar/flask.py"
EXPRESS, GORILLA = "node/express.mjs", "go/gorilla/store.go"

# `failure` is a part of the assert that must fail, or of its message.
# Each edit is a store, a file in clients/, the text to replace, and what replaces it.
Mutation = collections.namedtuple("Mutation", ["rule", "test", "failure", "edits"])

# That of `assert_refused`.
REFUSAL = "accepted == []"

MUTATIONS = [
    Mutation("the lease", test_logins.test_a_save_across_a_partition_undoes_no_logout, REFUSAL, [
        ("Flask", PYTHON_LAYOUT, "return keys.lease in found and not found[keys.lease].value", "return True"),
        ("Express", NODE_LAYOUT, "found.get(keys.lease)?.value.length === 0", "true"),
        ("gorilla", GO_LAYOUT, 'isPresent && lease.Value == ""', 'true || isPresent && lease.Value == ""'),
    ]),
    Mutation("the word `ended`", test_logins.test_a_logout_holds_where_a_busy_pod_lacks_the_session, REFUSAL, [
        ("Flask", PYTHON, 'self._client.put(keys.lease, "ended", ttl=LONGEST_TTL)', "pass"),
        ("Express", NODE, 'await this.#client.put(keys.lease, "ended"', 'if (false) await this.#client.put(keys.lease, "ended"'),
        ("gorilla", GO, 's.Client.Put(ctx, keys.lease, "ended"', 's.Client.Put(ctx, "elsewhere", "ended"'),
    ]),
    Mutation("catching up before a renewal", test_renewals.test_a_lease_that_is_due_undoes_no_logout_across_a_partition, REFUSAL, [
        ("Flask", PYTHON, 'self._catch_up("all", wait=_WRITE_WAIT_S)', "pass"),
        ("Express", NODE, 'await this.#catchUp("all", WRITE_WAIT_MS);', ""),
        ("gorilla", GO, 'err := s.catchUp(ctx, "all", writeWait)', "var err error"),
    ]),
    Mutation("the fetch in catching up", test_renewals.test_a_full_pod_renews_no_lease, "< HOUR", [
        ("Flask", PYTHON, "self._client.delete(self._layout.absent_key,", "self._client.delete_prefix(self._layout.absent_key,"),
        ("Express", NODE, "delete(this.#layout.absentKey,", "deletePrefix(this.#layout.absentKey,"),
        ("gorilla", GO, "Delete(ctx, s.absentKey(),", "DeletePrefix(ctx, s.absentKey(),"),
    ]),
    Mutation("the repeated deletion", test_renewals.test_a_logout_that_crosses_a_renewal_holds, REFUSAL, [
        ("Flask", PYTHON, 'replicas="ready") == 0', 'replicas="ready") >= 0'),
        ("Express", NODE, "wait })) === 0", "wait })) >= 0"),
        ("gorilla", GO, "|| count == 0", "|| count >= 0"),
    ]),
    Mutation("the renewal", test_renewals.test_an_active_user_outlasts_the_lease, "== [5, 4]", [
        ("Flask", PYTHON, "(lease.ttl or 0) >= age", "True"),
        ("Express", NODE, "(lease.ttl ?? 0) >= age", "true"),
        ("gorilla", GO, "lease.TTL >= age", "true"),
    ]),
    Mutation("the visitor's key", test_visitors.test_a_visitor_has_one_short_key_until_the_cookie_returns, "== [(True, 1)] * 4", [
        ("Django", DJANGO, "is_visitor=is_visitor", "is_visitor=False"),
        ("Flask", FLASK, "is_visitor=is_visitor", "is_visitor=False"),
        ("Express", EXPRESS, "(object), isVisitor)", "(object), false)"),
        ("gorilla", GORILLA, "s.Sessions.CreateVisitor", "s.Sessions.Create"),
    ]),
    Mutation("the first return's wait", test_visitors.test_a_first_return_on_each_pod_loses_no_write, '== ["scarf"] * 2', [
        ("Flask", PYTHON, 'self._write(keys.lease, "", lease_ttl)', "pass"),
        ("Express", NODE, 'await this.#write(keys.lease, "", leaseTtl);', ""),
        ("gorilla", GO, 's.write(ctx, keys.lease, "", leaseTTL, "")', "error(nil)"),
    ]),
    Mutation("the first return's condition", test_visitors.test_a_first_return_that_stalls_loses_no_write, '== ["scarf"] * 2', [
        ("Flask", PYTHON, "if_absent=True", "if_absent=False"),
        ("Express", NODE, "ifAbsent: true", "ifAbsent: false"),
        ("gorilla", GO, "IfAbsent: true", "IfAbsent: false"),
    ]),
    Mutation("the first return's last step", test_visitors.test_a_first_return_that_stalls_undoes_no_logout, '== ["", ""]', [
        ("Flask", PYTHON, "self._client.delete_many([keys.lease, keys.data])", "pass"),
        ("Express", NODE, "await this.#client.deleteMany([keys.lease, keys.data]);", ""),
        ("gorilla", GO, "DeleteMany(ctx, []string{keys.lease, keys.data}, nil)", "DeleteMany(ctx, nil, nil)"),
    ]),
    Mutation("catching up before a search", test_searches.test_logging_out_everywhere_first_catches_up, '== (b"1", "")', [
        ("Flask", PYTHON, 'self._catch_up("ready")', "pass"),
        ("Express", NODE, 'await this.#catchUp("ready");', ""),
        ("gorilla", GO, 's.catchUp(ctx, "ready", 0)', "error(nil)"),
    ]),
    Mutation("the check for changes", test_logins.test_a_request_that_changes_nothing_overwrites_nothing, '"hat", "scarf")', [
        ("Flask", FLASK, " - _FRAMEWORKS_KEYS", ""),
        ("Express", NODE, "stored.text !== wanted.text", "true"),
        ("gorilla", GORILLA, "unchanged != nil", "false"),
    ]),
    Mutation("the held answer", test_frameworks.test_a_save_that_fails_replaces_the_answer, "== (500, None, True)", [
        ("Express", "node/held-answer.mjs", "await store();", ""),
    ]),
    Mutation("the hidden cookie", test_frameworks.test_a_session_that_is_not_stored_sets_no_cookie, "== (200, None)", [
        ("Express", EXPRESS, "if (isHidden())", "if (false)"),
    ]),
    Mutation("the read before a cookie", test_logins.test_a_request_from_before_a_login_does_not_undo_it, '"Set-Cookie"] is None', [
        ("Flask", PYTHON, "not session_in(self._client.entries_of(keys), keys)", "False"),
        ("Express", NODE, "sendsCookie && ", "false && "),
        ("gorilla", GO, "sessionIn(found, keys) == nil", "len(found) < 0"),
    ]),
    Mutation("tolerating a timeout", test_logins.test_a_timeout_fails_no_request_that_changes_nothing, "400 == 200", [
        ("Django", DJANGO, "not session.has_timed_out()", "True"),
    ]),
]
