"""A shop in Flask, with the sessions in the map, or in Redis by Flask-Session. ../shops.py describes its pages."""

import json
import os
from typing import Any

import flask_session  # type: ignore[import-untyped]
import gossip_sidecar.flask
import redis
from carts import cart
from flask import Flask, abort, session

application = Flask(__name__)
application.secret_key = "secret"

client: Any
if address := os.environ.get("REDIS"):
    client = redis.Redis.from_url(f"redis://{address}")
    put = client.set
    application.config.update(SESSION_TYPE="redis", SESSION_REDIS=client)
    flask_session.Session(application)
else:
    client = gossip_sidecar.Client()
    put = client.put
    application.session_interface = gossip_sidecar.flask.SessionInterface(client, user_keys=["user"])


@application.route("/<name>/<int:articles>", methods=["GET", "POST"])
def page(name: str, articles: int) -> str:
    if name == "login":
        # As Flask-Session does by default. Each request then renews the session, and sends its cookie.
        session.permanent = True
        session.update(user=17, views=0, cart=cart(articles))
    elif name != "anonymous" and "user" not in session:
        abort(401)
    elif name == "save":
        session["views"] += 1
    return "done"


@application.post("/<name>/<int:articles>/<int:calls>")
def call_client(name: str, articles: int, calls: int) -> str:
    value = json.dumps(cart(articles), separators=(",", ":"))
    for _ in range(calls):
        if name == "put":
            put("cart", value)
        elif not client.get("cart"):
            abort(404)
    return "done"
