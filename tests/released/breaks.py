"""The deliberate differences from the last release, each of which has its step in the changelog."""

from fnmatch import fnmatchcase

# Each is a pattern for a whole line of a failure's message, with the shell's wildcards. Above it stands the reason.
BREAKS = [
    # A restore that took every lost map brought back keys that had been deleted long ago.
    "the backup's Jobs: the restore takes the last backup of each lost map: ?3? is not ?1, 3?",
    "the backup's Jobs: and the later one wins: {'flag': 'off', 'order': '7', 'session': 'bob'} is not *",
    "the backup's Jobs: test_a_map_that_returns_makes_up_for_no_loss comes to its end: *since the latest loss is settled*",

    # backup removed any file whose name began like that of a leftover.
    "the backup's Jobs: what killed runs have left is removed, and a user's file stays: ?'00016_*', '00017_*', 'notes.ndjson'? is not *",

    # The chart rendered workloads whose every rollout loses the map.
    "chart: helm*: the strategy Recreate is accepted: *so every rollout loses the map*",

    # With MAX_STORE_BYTES in the manifests, a higher memory limit gave the map no room.
    "chart: helm*: the same is rendered: Deployment *: env: MAX_STORE_BYTES: 'nothing' instead of {'name': 'MAX_STORE_BYTES', *",
    "overlays: backup: test_the_backup_has_room_for_the_size_that_the_manual_promises comes to its end: KeyError('MAX_STORE_BYTES')",
    "--help shows the same defaults: MAX_STORE_BYTES: 'auto' instead of '64MiB'",
    "dev does the same: size: 8388608 instead of 4194304",

    # sizing prints the limit from which the size follows. tests/containers shows that the release's own limits keep their sizes.
    "MAX_STORE_BYTES=*: memory: needs *",
    "MAX_CONNECTIONS=*: memory: needs *",
    "--max-store-bytes[ =]*: memory: needs *",
    "--max-connections[ =]*: memory: needs *",
    "docs/OPERATIONS.md: line 169: gossip-sidecar sizing --max-store-bytes 80MiB",

    # Flask's store guessed the user's key, and a wrong guess left the cookie from before a login logged in.
    "applications with new session stores: Flask: *no Flask-Login, so name what the login sets*",
    "applications with new session stores: Flask with pop: *no Flask-Login, so name what the login sets*",
    "the clients' declarations: Python: *USER_KEYS*",

    # A session ended after twice its first lifetime, however active its user was. Its marker is now shorter, and is renewed.
    "applications with new session stores: *: a remember me lasts: *[[]125, 100] is not [[]200, 100]*",
    "applications with new session stores: *: a remember me lasts: *[[]39, 31] is not [[]62, 31]*",

    # Each GET of a crawler was stored as long as a login. In gorilla, a login by GET now needs MarkLogin to be stored so at once.
    "applications with new session stores: gorilla: a remember me lasts: *too many values to unpack*",
]


def unlisted(differences):
    return [it for it in differences if not any(fnmatchcase(it, pattern) for pattern in BREAKS)]
