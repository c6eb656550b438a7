#!/bin/sh
# The application of the test pods. It writes new keys until it is stopped, and a last one after that. writes.py reads its output.
# With REPLICAS, each write waits for so many other pods.

# The manifests serve the map on one of two ports. The name localhost can fail to resolve, because the kubelet truncates and rewrites
# /etc/hosts whenever it starts another container of the pod.
server=127.0.0.1:4747
/client --server $server health >/dev/null 2>&1 || server=127.0.0.1:80

# Not the pod's name, which a StatefulSet uses again.
writer=$(cut -c 1-8 /proc/sys/kernel/random/uuid)
count=0

write() {
    count=$((count + 1))
    /client --server $server put "$writer/$count" "$count" ${REPLICAS:+--replicas "$REPLICAS"} && echo "acknowledged $writer/$count"
}

is_stopped=false
trap 'is_stopped=true' TERM

if /client --server $server get landmark >/dev/null; then
    echo "started $writer with the landmark"
else
    echo "started $writer without the landmark"
fi

until $is_stopped; do
    write
    sleep 0.2
done
write
