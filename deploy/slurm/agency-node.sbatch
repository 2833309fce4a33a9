#!/bin/bash
# Runs an agency's node in one Slurm allocation after another, until `scancel` ends it:
#
#     sbatch --gpus 1 --cpus-per-task 8 --mem 32G agency-node.sbatch DATA_DIRECTORY
#
# `tributary` must be on the PATH. Every allocation uses the same data directory in place. Never copy it to a machine's
# scratch disk, because an older copy forgets what the budget has paid. docs/agency/install.md explains the rest.
#
#SBATCH --job-name=tributary-node
#SBATCH --ntasks=1
# Without this, Slurm gives the node and its trainer one processor in all.
#SBATCH --cpus-per-task=4
#SBATCH --time=4:00:00
#SBATCH --requeue
#SBATCH --open-mode=append
# A second submission waits for the first.
#SBATCH --dependency=singleton
# The node is asked to stop this many seconds before the time limit. Keep that above `drain_seconds` in node.toml.
#SBATCH --signal=B:USR1@300

set -u
data_directory=${1:?give the data directory of the node}
node='' is_expiring=''

trap 'is_expiring=yes; [ -z "$node" ] || kill -TERM "$node"' USR1
# On pre-emption or cancellation, Slurm sends SIGTERM to the node too. A second one would abandon the running attempt.
# Slurm requeues a pre-empted job itself.
trap 'is_expiring=' TERM

tributary node serve --data-dir "$data_directory" &
node=$!
[ -z "$is_expiring" ] || kill -TERM "$node"

# A signal ends `wait`, although the node may still be finishing its attempt.
while kill -0 "$node" 2> /dev/null; do
    wait "$node"
done
wait "$node"
status=$?

# A node that failed by itself is not requeued, because it would fail again.
if [ -n "$is_expiring" ]; then
    exec scontrol requeue "$SLURM_JOB_ID"
fi
exit "$status"
