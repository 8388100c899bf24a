#!/usr/bin/env bash
# Runs a real single-node Kubernetes, or a real Docker engine, in namespaces of its own.
#   cluster.sh install          unpacks the programs into $TOOLS
#   cluster.sh up [docker]      builds the image from $KEEPRIGHT and starts Kubernetes or Docker
#   cluster.sh run COMMAND...   runs a command inside, where kubectl, helm and docker work
#   cluster.sh down             stops everything and removes $CLUSTER
# Run it as root in the repository's root. It needs Debian 12 with cgroup v1, and micromamba. The
# network has no link to the outside. The machine's kernel settings are read-only inside, and all
# cgroups lie below those of the caller, whose limits therefore apply.
set -euo pipefail
self=$(realpath "$0")
cache=${XDG_CACHE_HOME:-$HOME/.cache}/keepright
export TOOLS=${TOOLS:-$cache/cluster-tools} CLUSTER=${CLUSTER:-$cache/cluster}
export PATH=$TOOLS/bin:$TOOLS/debian/usr/bin:$TOOLS/debian/usr/sbin:$PATH:$TOOLS/conda/bin
export KUBECONFIG=$CLUSTER/kubeconfig KUBECACHEDIR=$CLUSTER/cache
node=10.200.0.1

retry() {
    for _ in $(seq 150); do "$@" >/dev/null 2>&1 && return; sleep 2; done
    echo "This command kept failing: $*. See $CLUSTER/log." >&2
    return 1
}
daemon() { "$@" >"$CLUSTER/log/$1.log" 2>&1 & }

install_tools() {
    for name in buildah image network; do python3 tests/system/harness/packages.py debian $name; done
    [ ! -e "$TOOLS/bin/ip6tables-restore" ] || return 0
    mkdir -p "$TOOLS/bin" && cd "$TOOLS"
    micromamba create -q -y -p "$TOOLS/conda" -c conda-forge kubernetes-{server,client}=1.34.3 kubernetes-helm=4.2.0 \
        coredns=1.8.4 etcd docker-compose
    apt-get download -qq containerd runc containernetworking-plugins docker.io iptables libip4tc2 libip6tc2
    for package in ./*.deb; do dpkg -x "$package" debian && rm "$package"; done
    for name in ip{,6}tables{,-save,-restore}; do ln -sf ../debian/usr/sbin/xtables-nft-multi "bin/$name"; done
}

# The image is the last stage of deploy/Dockerfile. A binary that is not static also gets its libraries.
build_images() {
    local work=$CLUSTER/images binary=${KEEPRIGHT:-target/release/keepright}
    mkdir -p "$work"/{build/empty,build/out/doc,keepright/libraries,pause}
    strip -o "$work/build/out/keepright" "$binary"
    deploy/image/tools.sh "$work/tools/tools"
    for library in $(ldd "$binary" | grep -o '/[^ ]*'); do cp -L --parents "$library" "$work/keepright/libraries"; done
    { sed -n '/^FROM scratch/,$ p' deploy/Dockerfile; echo 'COPY libraries /'; } >"$work/keepright/Dockerfile"
    echo 'int pause(void); int main(void) { for (;;) pause(); }' | gcc -static -x c -o "$work/pause/pause" -
    printf 'FROM scratch\nCOPY pause /\nENTRYPOINT ["/pause"]\n' >"$work/pause/Dockerfile"
    local buildah=(buildah --storage-driver vfs --root "$work/store" --runroot "$work/run")
    for name in keepright pause; do
        "${buildah[@]}" build -q --isolation chroot --format docker \
            --build-context "build=$work/build" --build-context "tools=$work/tools" \
            -t "$name" "$work/$name"
        "${buildah[@]}" push -q "$name" "docker-archive:$work/$name.tar:$name:0.1.0"
    done
}

enter_cgroups() {
    while IFS=: read -r _ name path; do
        name=${name#name=}
        local parent=/sys/fs/cgroup/${name:-unified}${path%/}
        local own=$parent/keepright-cluster-$$
        mkdir "$own" && echo "$own" >>"$CLUSTER/cgroups"
        if [ "$name" = cpuset ]; then
            for file in cpuset.cpus cpuset.mems; do cat "$parent/$file" >"$own/$file"; done
        fi
        echo $BASHPID >"$own/cgroup.procs"
    done <<<"$(cat /proc/self/cgroup)"
}

isolate() {
    [ $$ = 1 ] || { echo "Use 'up' to start the cluster." >&2; exit 2; }
    hostname node
    umount -l /sys && mount -t sysfs sysfs /sys && mount -t tmpfs tmpfs /sys/fs/cgroup
    while IFS=: read -r _ name _; do
        local folder=${name#name=}
        folder=/sys/fs/cgroup/${folder:-unified}
        mkdir "$folder"
        case $name in
            "") mount -t cgroup2 cgroup2 "$folder" ;;
            name=*) mount -t cgroup -o "none,$name" cgroup "$folder" ;;
            *) mount -t cgroup -o "$name" cgroup "$folder" ;;
        esac
    done </proc/self/cgroup
    # On a busy machine, the programs of Kubernetes must leave half of the processor time to the pods.
    mkdir /sys/fs/cgroup/cpu/daemons && echo 2048 >/sys/fs/cgroup/cpu/daemons/cpu.shares
    echo $$ >/sys/fs/cgroup/cpu/daemons/cgroup.procs
    for path in /proc/sys/{vm,kernel,fs} /sys/{module,kernel}; do mount -o bind,ro "$path" "$path"; done
    # The kubelet insists on writing these settings, so it gets copies that have no effect.
    for name in vm/{overcommit_memory,panic_on_oom} kernel/{panic,panic_on_oops,keys/root_maxkeys,keys/root_maxbytes}; do
        cat "/proc/sys/$name" >"$CLUSTER/${name##*/}" && mount --bind "$CLUSTER/${name##*/}" "/proc/sys/$name"
    done
    mount --bind /dev/null /dev/kmsg
    mkdir -p "$CLUSTER"/{lib,etc,etc-work}
    mount -t tmpfs tmpfs /run
    mount --bind "$CLUSTER/lib" /var/lib
    mount --bind "$CLUSTER/log" /var/log
    mount -t overlay -o "lowerdir=/etc,upperdir=$CLUSTER/etc,workdir=$CLUSTER/etc-work" overlay /etc
    mount --make-rshared /
    rm -f /etc/resolv.conf && echo "nameserver $node" >/etc/resolv.conf
    printf '127.0.0.1 localhost\n%s node\n' $node >/etc/hosts
    ip link set lo up
    ip link add eth0 type veth peer name nowhere
    ip address add $node/24 dev eth0
    ip link set eth0 up && ip link set nowhere up && ip route add default dev eth0
    sysctl -q net.ipv4.ip_forward=1
    export XTABLES_LIBDIR=$TOOLS/debian/usr/lib/$(gcc -print-multiarch)/xtables
}

start_containerd() {
    mkdir -p cni
    cat >cni/pods.conflist <<END
{"cniVersion": "1.0.0", "name": "pods", "plugins": [{"type": "bridge", "bridge": "pods", "isDefaultGateway": true,
 "hairpinMode": true, "ipam": {"type": "host-local", "subnet": "10.244.0.0/16"}}]}
END
    cat >containerd.toml <<END
version = 2
disabled_plugins = ["io.containerd.internal.v1.opt"]
[plugins."io.containerd.grpc.v1.cri"]
sandbox_image = "docker.io/library/pause:0.1.0"
# Without CAP_SYS_RESOURCE, a container cannot have a lower OOM score than its parent.
restrict_oom_score_adj = true
disable_apparmor = true
cni = {bin_dir = "$TOOLS/debian/usr/lib/cni", conf_dir = "$CLUSTER/cni"}
END
    daemon containerd --config containerd.toml
    retry ctr version
}

start_docker() {
    daemon dockerd --containerd /run/containerd/containerd.sock --oom-score-adjust "$(cat /proc/self/oom_score_adj)"
    retry docker info
    docker load --input images/keepright.tar
}

start_kubernetes() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key.pem -out cert.pem \
        -subj /CN=node -addext "subjectAltName=IP:$node"
    local token && token=$(openssl rand -hex 16)
    echo "$token,admin,admin,system:masters" >tokens.csv
    cat >kubeconfig <<END
{apiVersion: v1, kind: Config, current-context: it, contexts: [{name: it, context: {cluster: it, user: it}}],
 clusters: [{name: it, cluster: {server: "https://$node:6443", certificate-authority: cert.pem}}],
 users: [{name: it, user: {token: "$token"}}]}
END
    sed -i '1i ---' kubeconfig && chmod 600 kubeconfig
    cat >kubelet.yaml <<END
apiVersion: kubelet.config.k8s.io/v1beta1
kind: KubeletConfiguration
authentication: {anonymous: {enabled: true}, webhook: {enabled: false}}
authorization: {mode: AlwaysAllow}
clusterDNS: [$node]
clusterDomain: cluster.local
oomScoreAdj: $(cat /proc/self/oom_score_adj)
failSwapOn: false
evictionHard: {nodefs.available: 100Mi}
imageGCHighThresholdPercent: 100
volumePluginDir: /var/lib/volume-plugins
END
    # The times are those of kubeadm.
    cat >Corefile <<END
cluster.local {
    kubernetes {
        kubeconfig $KUBECONFIG
        ttl 30
    }
    cache 30
}
END
    daemon etcd --data-dir /run/etcd --unsafe-no-fsync
    daemon kube-apiserver --etcd-servers http://127.0.0.1:2379 --advertise-address $node \
        --tls-cert-file cert.pem --tls-private-key-file key.pem --token-auth-file tokens.csv --authorization-mode RBAC \
        --service-account-key-file cert.pem --service-account-signing-key-file key.pem \
        --service-account-issuer https://node --service-cluster-ip-range 10.96.0.0/16
    for name in keepright pause; do ctr -n k8s.io images import "images/$name.tar"; done
    ctr -n k8s.io images tag docker.io/library/keepright:{0.1.0,next}
    retry kubectl get --raw /readyz
    daemon kube-controller-manager --kubeconfig kubeconfig --leader-elect=false --secure-port 0 --root-ca-file cert.pem \
        --service-account-private-key-file key.pem --flex-volume-plugin-dir /var/lib/volume-plugins
    daemon kube-scheduler --kubeconfig kubeconfig --leader-elect=false --secure-port 0
    daemon kubelet --kubeconfig kubeconfig --config kubelet.yaml --node-ip $node
    daemon kube-proxy --kubeconfig kubeconfig --cluster-cidr 10.244.0.0/16 --conntrack-max-per-core 0 --oom-score-adj 0
    daemon coredns -conf Corefile
    # Each claim gets a new empty folder. No volume is used twice.
    for number in $(seq 120); do
        mkdir -p "/var/lib/volumes/$number"
        cat <<END
---
{apiVersion: v1, kind: PersistentVolume, metadata: {name: v$number}, spec: {capacity: {storage: 10Gi},
 accessModes: [ReadWriteOnce], local: {path: /var/lib/volumes/$number},
 nodeAffinity: {required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: Exists}]}]}}}}
END
    done | kubectl create --validate=false -f - >/dev/null
    retry kubectl wait --for condition=Ready node/node --timeout 1s
}

# Prints the id of the first process inside.
first_process() { [ -e "$CLUSTER/pid" ] && pgrep -P "$(cat "$CLUSTER/pid")"; }
# Nothing inside may use a proxy of the machine.
local_only=(env -u http_proxy -u https_proxy -u HTTP_PROXY -u HTTPS_PROXY -u DOCKER_HOST)

case ${1:-} in
    install) install_tools ;;
    up)
        [ -d /sys/fs/cgroup/memory ] || { echo "This script needs cgroup v1."; exit 2; }
        mkdir -p "$(dirname "$CLUSTER")" && mkdir "$CLUSTER" "$CLUSTER/log" && touch "$CLUSTER/cgroups"
        build_images
        (enter_cgroups; exec "${local_only[@]}" unshare --mount --net --pid --uts --ipc --cgroup --fork --kill-child \
            --mount-proc "$self" inside "${2:-kubernetes}") </dev/null >"$CLUSTER/log/start.log" 2>&1 &
        echo $! >"$CLUSTER/pid"
        until [ -e "$CLUSTER/ready" ]; do
            kill -0 $! 2>/dev/null || { cat "$CLUSTER/log/start.log"; exit 1; }
            sleep 1
        done ;;
    inside)
        isolate
        cd "$CLUSTER"
        start_containerd
        "start_$2"
        touch ready
        wait ;;
    run) shift; exec nsenter -t "$(first_process)" -m -n -p -u -i "${local_only[@]}" -C "$PWD" IN_TEST_CLUSTER=1 "$@" ;;
    down)
        [ -e "$CLUSTER/cgroups" ] || { echo "$CLUSTER is not a cluster." >&2; exit 2; }
        if first=$(first_process) && grep -q keepright-cluster "/proc/$first/cgroup"; then kill -9 "$first"; fi
        while read -r own; do [ ! -d "$own" ] || retry find "$own" -depth -type d -delete; done <"$CLUSTER/cgroups"
        rm -rf "$CLUSTER" ;;
    *) sed -n '2,9 s/^# //p' "$self"; exit 2 ;;
esac
