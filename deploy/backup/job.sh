#!/usr/bin/env bash
# Runs `backup` or `restore` on a group's volume of backups, as a Job in the current namespace. It prints the Job's log, and exits with 1
# unless the Job succeeds. `gossip-sidecar help backup` and `gossip-sidecar help restore` list the options.
#
# Usage: job.sh GROUP backup|restore [OPTION]...
set -euo pipefail

case ${2:-} in
backup) cronjob=$1-gossip-backup ;;
restore) cronjob=$1-map-restore ;;
*)
    echo 'usage: job.sh GROUP backup|restore [OPTION]...' >&2
    exit 2
    ;;
esac
job=$1-$2-$(date +%s)$((RANDOM % 900 + 100))
shift 2

# The kubelet would replace $(NAME), and takes $$ for $.
json_string() { printf '"%s"' "$(printf '%s\n' "$1" | sed 's/[\\"]/\\&/g; s/\$/$$/g')"; }

# With an upload, the command's container runs before the last one.
container=containers/0
last_container=$(kubectl get cronjob "$cronjob" -o 'jsonpath={.spec.jobTemplate.spec.template.spec.containers[0].name}')
[ "$last_container" = keep ] || container=initContainers/1

# Somebody is waiting, so a failure is not tried again. The options go behind the command and its folder.
patch='{"op": "add", "path": "/spec/backoffLimit", "value": 0}'
patch+=', {"op": "test", "path": "/spec/template/spec/'$container'/args/1", "value": "."}'
index=2
for option in "$@"; do
    patch+=', {"op": "add", "path": "/spec/template/spec/'$container/args/$index'", "value": '$(json_string "$option")'}'
    index=$((index + 1))
done

manifest=$(kubectl create job "$job" --from="cronjob/$cronjob" --dry-run=client -o json |
    kubectl patch --local -f - -o json --type json -p "[$patch]")
kubectl create -f - <<<"$manifest"

fail() {
    kubectl logs -l "job-name=$job" --all-containers --tail=-1 --ignore-errors
    echo "$*" >&2
    exit 1
}

# A Job gets its first condition when it has succeeded or failed.
kubectl wait --for='jsonpath={.status.conditions[0].status}=True' "job/$job" --timeout=3m >/dev/null ||
    fail "the Job has not ended yet, and goes on; if its pod does not start, see kubectl describe pods -l job-name=$job"

outcome=$(kubectl get job "$job" -o 'jsonpath={.status.conditions[0].type}')
[[ $outcome = Complete || $outcome = SuccessCriteriaMet ]] || fail "the Job has failed"
kubectl logs "job/$job" -c keep

# The CronJob keeps only its last few Jobs, whose logs the fleet's report reads. A kuberc can make kubectl ask before it deletes, and
# nobody would see that question.
[[ " $* " != *' --dry-run '* ]] || kubectl delete job "$job" --interactive=false --wait=false >/dev/null
