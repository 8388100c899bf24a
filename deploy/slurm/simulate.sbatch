#!/bin/sh
# Random runs of the checker on many machines, as a Slurm array.
#   sbatch --array=1-16 deploy/slurm/simulate.sbatch --runs 1000000
#   check-server merge simulated-*.json          when all have ended
#SBATCH --job-name=keepright-simulate
#SBATCH --cpus-per-task=4
#SBATCH --mem-per-cpu=1G
set -eu
exec check-server simulate "$@" \
    --shard "$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_TASK_COUNT" \
    --threads "${SLURM_CPUS_PER_TASK:-1}" \
    --results "simulated-$SLURM_ARRAY_TASK_ID.json"
