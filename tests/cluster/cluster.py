"""Runs the control plane of Kubernetes on the hub, which hub.sh has prepared, and asks its API server.

There is no kube-proxy: only headless Services work, and network policies are validated but not enforced.
"""

import functools
import http.client
import json
import ssl
import time
from pathlib import Path

from harness import HANG_LIMIT_SECS
from harness.commands import attempt, run

from .daemons import Daemon

HUB_IP = "10.0.0.1"

ETC = Path("/var/lib/cluster/etc")
KUBECONFIG = ETC / "kubeconfig.yaml"
CERTIFICATE = ETC / "cert.pem"
KEY = ETC / "key.pem"

ETCD_URL = "http://127.0.0.1:2379"
CONTROLLER_FLAGS = [f"--kubeconfig={KUBECONFIG}", "--leader-elect=false", "--secure-port=0"]

ETCD = Daemon("etcd", "etcd", "--data-dir=/var/lib/etcd", f"--listen-client-urls={ETCD_URL}", f"--advertise-client-urls={ETCD_URL}")
API_SERVER = Daemon(
    "kube-apiserver",
    "kube-apiserver",
    f"--etcd-servers={ETCD_URL}",
    f"--advertise-address={HUB_IP}",
    f"--bind-address={HUB_IP}",
    "--service-cluster-ip-range=10.96.0.0/16",
    "--kubelet-preferred-address-types=InternalIP",
    f"--tls-cert-file={CERTIFICATE}",
    f"--tls-private-key-file={KEY}",
    f"--client-ca-file={CERTIFICATE}",
    f"--kubelet-client-certificate={CERTIFICATE}",
    f"--kubelet-client-key={KEY}",
    "--service-account-issuer=test",
    f"--service-account-key-file={CERTIFICATE}",
    f"--service-account-signing-key-file={KEY}",
    # For deploy/injection.
    "--feature-gates=MutatingAdmissionPolicy=true",
    "--runtime-config=admissionregistration.k8s.io/v1beta1=true",
)
# It is noon for the CronJobs, so that the nightly backup of the manual's installs never adds a Job to a case.
NOON_ZONE = f"Etc/GMT{time.gmtime().tm_hour - 12:+}"
CONTROLLERS = Daemon(
    "kube-controller-manager",
    "env",
    f"TZ={NOON_ZONE}",
    "kube-controller-manager",
    *CONTROLLER_FLAGS,
    f"--root-ca-file={CERTIFICATE}",
    f"--service-account-private-key-file={KEY}",
    "--flex-volume-plugin-dir=/var/lib/volume-plugins",
)
SCHEDULER = Daemon("kube-scheduler", "kube-scheduler", *CONTROLLER_FLAGS)


def make_certificate():
    """One self-signed certificate is authority, server and administrator at once. That suits a test and nothing else."""
    subject = ["-subj", "/O=system:masters/CN=admin", "-addext", f"subjectAltName=IP:127.0.0.1,IP:{HUB_IP}"]

    # Each poll and each kubectl makes a handshake, in which RSA would take ten times as long.
    new_key = ["-newkey", "ec", "-pkeyopt", "ec_paramgen_curve:P-256", "-nodes", "-keyout", KEY]
    run("openssl", "req", "-x509", *new_key, "-out", CERTIFICATE, *subject)


def try_kubectl(*arguments):
    return attempt("kubectl", f"--kubeconfig={KUBECONFIG}", *arguments)


def is_api_server_up():
    return try_kubectl("get", "--raw=/readyz").returncode == 0


def start_control_plane():
    """Starts those of its programs that are not running."""
    ETCD.start()
    API_SERVER.start()
    API_SERVER.await_start(is_api_server_up)

    CONTROLLERS.start()
    SCHEDULER.start()
    CONTROLLERS.await_start(lambda: try_kubectl("get", "serviceaccount/default").returncode == 0)


def kill_control_plane():
    for daemon in [API_SERVER, CONTROLLERS, SCHEDULER, ETCD]:
        daemon.kill()


@functools.cache
def tls_context():
    context = ssl.create_default_context(cafile=CERTIFICATE)
    context.load_cert_chain(CERTIFICATE, KEY)
    return context


def request(method, path, body=None):
    """The API server's status and response. Polling with kubectl would take the processor from the cluster."""
    connection = http.client.HTTPSConnection(HUB_IP, 6443, context=tls_context(), timeout=HANG_LIMIT_SECS)
    try:
        connection.request(method, path, body and json.dumps(body), {"Content-Type": "application/json"})
        response = connection.getresponse()
        return response.status, json.load(response)
    finally:
        connection.close()
