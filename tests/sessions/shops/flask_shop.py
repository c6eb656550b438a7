"""A shop in Flask. Its argument says how it logs out: by `clear`, by `pop`, or with `flask-login`."""

import sys

import flask_login
from flask import Flask, flash, request, session
from gossip_sidecar.flask import SessionInterface
from serving import AGE, FORMER_SECRETS, LONGEST, SECRET, await_gate, serve

[_, STYLE] = sys.argv

app = Flask(__name__)
app.config.update(SECRET_KEY=SECRET, SECRET_KEY_FALLBACKS=FORMER_SECRETS, SESSION_COOKIE_NAME="sid")
app.session_interface = SessionInterface(longest=LONGEST, user_keys=None if STYLE == "flask-login" else ["logged_in"])
if AGE:
    app.permanent_session_lifetime = AGE
    app.before_request(lambda: setattr(session, "permanent", True))


class Ann(flask_login.UserMixin):
    id = "ann"


if STYLE == "flask-login":
    flask_login.LoginManager(app).user_loader(lambda _: Ann())


def log_in():
    if STYLE == "flask-login":
        flask_login.login_user(Ann())
    else:
        session["logged_in"] = True

    # Only `clear` removes this.
    session["username"] = "ann"
    if "remember" in request.args:
        session.permanent = True


def log_out():
    {"clear": session.clear, "pop": lambda: session.pop("logged_in", None), "flask-login": flask_login.logout_user}[STYLE]()
    if "farewell" in request.args:
        flash("Goodbye")


def is_logged_in():
    return flask_login.current_user.is_authenticated if STYLE == "flask-login" else "logged_in" in session


def search(name, is_wanted):
    store = app.session_interface
    return str(len(store.find(is_wanted)) if name == "count" else store.log_out_all(is_wanted))


@app.route("/<name>", methods=["GET", "POST"])
def page(name):
    if name == "about":
        return ""
    if name in ("count", "logout-all"):
        return search(name, lambda data: data.get("cart") == request.args["cart"])

    if name == "visit":
        session["cart"] = request.args.get("cart", "hat")
    elif name == "cart":
        await_gate(request.args)
    elif name == "login":
        log_in()
    elif name == "logout":
        log_out()
    elif not is_logged_in():
        return "", 401
    elif name == "save":
        await_gate(request.args)
        session["cart"] = request.args["cart"]
    return session.get("cart", "")


@app.errorhandler(500)
def explain(error):
    return str(error.original_exception), 500


serve(app)
