# Runs before each member, replica and backup. It holds the pod while an operator works on its volume, and gives
# a member that has lost its volume a new id. It must never delete anything, or let a new cluster form (decision 198).
set -eu

case " ${HOLD:-} " in
*" all "* | *" $POD_NAME "*)
  echo "$POD_NAME is held. To release it, create the file /tmp/released in this container."
  trap 'exit 1' TERM
  # /tmp lasts as long as this pod, so its replacement is held again.
  until [ -e /tmp/released ]; do sleep 1; done
  # When this container exits, the command that created the file would be killed with it.
  sleep 1
  ;;
esac

# cairn member join would add this pod to the cluster, which would lose a voter when the pod is scaled away.
case ",${ETCD_INITIAL_CLUSTER:-$POD_NAME=}" in
*",$POD_NAME="*) ;;
*)
  echo "$POD_NAME is not a member, and the number of members is fixed. Scale the StatefulSet back."
  exit 1
  ;;
esac

# A replica rebuilds from PostgreSQL by itself.
[ -z "${ETCD_JOURNAL_URL:-}" ] || exit 0
# This value is set only once the cluster has formed.
[ "${ETCD_INITIAL_CLUSTER_STATE:-new}" = existing ] || exit 0
# cairn member join keeps this marker file until it has finished.
[ ! -e "$ETCD_DATA_DIR/member" ] || [ -e "$ETCD_DATA_DIR/cairn-heal.json" ] || exit 0

echo "The cluster has formed before, and $POD_NAME has no data yet. Joining with a new member ID."
mkdir -p -m 700 "$ETCD_DATA_DIR"
# The pod's variables describe the member. It promotes itself once it has caught up.
cairn member join --apply && exit 0
echo "$POD_NAME stays stopped until the other members have a quorum. Kubernetes will retry."
echo 'If most volumes are permanently lost, follow "Restore everything" in docs/kubernetes.md.'
exit 1
