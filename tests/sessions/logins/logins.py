"""`Sessions` without a framework. test_packages.py describes the arguments, and runs the same in Node and Go."""

import sys

from gossip_sidecar import Client, SessionEnded, Sessions

[_, command, *cookies] = sys.argv
sessions = Sessions("secret")


def is_wanted(data):
    return data["user"] == "ann"


if command == "log-in":
    print(sessions.create({"user": "ann"}, age=3600).id)
elif command == "log-out":
    sessions.log_out(cookies[0])
elif command == "log-out-all":
    print(len(sessions.find(is_wanted)), sessions.log_out_all(is_wanted))
elif (session := sessions.load(cookies[0])) is None:
    print("nobody")
elif command == "user":
    print(session.data["user"])
else:
    Client().delete(cookies[1])
    session.data = {"user": "bob"}
    try:
        sessions.save(session, age=3600)
    except SessionEnded:
        print("ended")
