#!/bin/sh
# A mock of a service mesh whose proxy is an ordinary container: TCP passes only while the proxy runs, except on the skipped ports.
#
#   mesh.sh init     closes the pod's network, except for the comma-separated ports in SKIP_INBOUND and SKIP_OUTBOUND
#   mesh.sh proxy    opens it until SIGTERM, and answers probes on port 15020
#   mesh.sh probe    answers one request for /app-health/PORT/PATH by asking that port in the pod
set -e

# By number, since the image has no list of protocols.
tcp=6

# The shell would prefer BusyBox's own ip, whose rules know no ports.
rule() { /sbin/ip rule "$@"; }
close_network() { rule add priority 20 ipproto $tcp prohibit; }

case $1 in
init)
    for port in $(echo "$SKIP_INBOUND" | tr , ' '); do rule add priority 10 ipproto $tcp sport "$port" lookup main; done
    for port in $(echo "$SKIP_OUTBOUND" | tr , ' '); do rule add priority 10 ipproto $tcp dport "$port" lookup main; done
    close_network
    ;;
proxy)
    trap 'close_network; exit' TERM

    # A real proxy has to fetch its configuration first.
    sleep 3
    rule delete priority 20
    nc -ll -p 15020 -e /mesh probe &
    wait
    ;;
probe)
    read -r _ path _
    status="503 Unhealthy"
    if wget -q -O /dev/null "http://127.0.0.1:${path#/app-health/}"; then status="200 OK"; fi
    printf 'HTTP/1.0 %s\r\nContent-Length: 0\r\n\r\n' "$status"

    # Closing with the headers unread would reset the connection.
    while read -r _; do :; done
    ;;
esac
