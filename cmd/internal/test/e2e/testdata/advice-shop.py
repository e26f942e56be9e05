# A shop that keeps its logins and orders in files. Its pages also have values that it does not keep.
import json
import secrets
import time
from datetime import datetime
from pathlib import Path
from wsgiref.simple_server import WSGIRequestHandler, make_server

kept = Path("/srv/shop")
kept.mkdir()
articles = "".join(f"<p>Article {n} costs {n * n % 97} euros.</p>\n" for n in range(60))


def keep(kind, owner):
    time.sleep(0.15)  # so that the kernel has reseeded, as it has between two customers
    name = secrets.token_hex(8)
    (kept / f"{kind}-{name}").write_text(owner)
    return name


def answer(method, path, session):
    now = f"{datetime.now():%Y-%m-%d %H:%M:%S.%f}"
    if path == "/":
        return "200 OK", {"Content-Type": "text/html"}, f"<html>{articles}<footer>Rendered at {now}</footer></html>\n"
    if path == "/status":
        return "200 OK", {}, json.dumps({"open": True, "time": now})
    if (method, path) == ("POST", "/login"):
        return "200 OK", {"Set-Cookie": "session=" + keep("login", "")}, "{}"
    if not (kept / f"login-{session}").exists():
        return "403 Forbidden", {}, "{}"
    if (method, path) == ("POST", "/orders"):
        return "201 Created", {}, json.dumps({"order_id": keep("order", session)})
    order = kept / path.replace("/orders/", "order-", 1).lstrip("/")
    if path == "/account" or order.is_file() and order.read_text() == session:
        return "200 OK", {}, "{}"
    return "404 Not Found", {}, "{}"


def application(request, start):
    status, headers, body = answer(request["REQUEST_METHOD"], request["PATH_INFO"], request.get("HTTP_COOKIE", "").removeprefix("session="))
    start(status, list(({"Content-Type": "application/json"} | headers).items()))
    return [body.encode()]


WSGIRequestHandler.log_message = lambda *_: None
make_server("127.0.0.1", 8001, application).serve_forever()
