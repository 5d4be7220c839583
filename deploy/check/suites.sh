# shellcheck shell=bash disable=SC2034 # deploy/test reads the variables.
# The list of suites, and what each needs. docs/contributing/testing.md describes them.

SUITES=() DEFAULT=()
declare -A LANE PACKAGES TOOLS

# The suites of a plain `deploy/test` run concurrently in four lanes: `rust` and `scripts`, which mostly wait, and `cargo` and `sim`,
# which get the processor time that those leave. A suite in the lane `all` runs alone, and only with `--all` or by name.
suite() { # name, lane, system packages, tools
    SUITES+=("$1")
    [ "$2" = all ] || DEFAULT+=("$1")
    LANE[$1]=$2 PACKAGES[$1]=${3:-} TOOLS[$1]=${4:-}
}

suite lint              cargo   'shellcheck python3-venv' 'cargo-deny linters'
suite doctests          cargo
suite simulation        sim
suite tests             rust    'faketime bsdutils openssh-client'
suite cloud-plugins     scripts 'python3-venv openssl openssh-client hcloud-cli' vendor-sdks
suite released          scripts 'python3-venv openssh-client faketime iproute2' vendor-sdks
suite docs              scripts python3-venv vendor-sdks
suite installer         scripts 'python3-venv openssl xz-utils' vendor-sdks
suite smoke             scripts "haproxy $BROWSER_PACKAGES" 'moto browser'
suite people            scripts "openssh-client $BROWSER_PACKAGES" browser

suite web               all "ansible-core $BROWSER_PACKAGES" 'browser prometheus'
suite oidc              all "openssh-client $BROWSER_PACKAGES" 'browser vault'
suite cloud-init        all "$(echo python3-{configobj,jinja2,jsonpatch,jsonschema,requests,yaml})" cloud-init
suite packaging         all '' prometheus
suite prometheus        all '' prometheus
suite inventory         all 'ansible-core openssh-client' prometheus
suite quickstart        all
suite upgrade           all git releases
suite install           all git
suite package           all dpkg-dev cargo-deb
suite dist              all 'dpkg-dev python3-venv' 'vendor-sdks downloads'
suite chaos             all 'iproute2 faketime'
suite docker            all busybox-static 'docker busybox-image'
suite haproxy           all 'busybox-static haproxy openssl' 'docker busybox-image'
suite traefik           all 'busybox-static openssl' 'docker busybox-image traefik'
suite aws               all python3-venv 'moto vendor-sdks'
suite vcsim             all 'python3-venv openssl golang-go golang-github-vmware-govmomi-dev' 'vcsim vendor-sdks'
suite terraform         all
suite terraform-aws     all python3-venv 'tofu-aws moto'
suite openstack         all python3-venv openstack
suite qemu              all 'ipxe-qemu dnsmasq-base iproute2' qemu
suite libvirt           all '' libvirt
suite swarm             all debootstrap machine-images
suite swarm-autoscale   all debootstrap machine-images
suite zookeeper         all debootstrap machine-images
suite incus             all 'debootstrap busybox-static' machine-images
suite vagrant           all 'debootstrap vagrant openssh-client' machine-images
suite kubernetes        all debootstrap machine-images
suite cluster-demos     all 'debootstrap openssh-client' machine-images

LAB_PACKAGES='debootstrap apt-utils dnsmasq-base iproute2 runc jq gpg gpg-agent openssl python3-venv'
suite machines          all "$LAB_PACKAGES" 'moto lab'
suite bootstrap-trials  all "$LAB_PACKAGES" 'moto lab'
suite machines-upgrade  all "$LAB_PACKAGES git" 'moto lab releases'
suite ssh               all "$LAB_PACKAGES openssh-client" 'moto lab vendor-sdks'

CLUSTER_PACKAGES="$LAB_PACKAGES openssh-client nftables docker.io"
suite clusters          all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite swarm-trials      all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite kubernetes-trials all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite closed-ports      all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite first-run         all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite cluster-data      all "$CLUSTER_PACKAGES git" 'moto lab vendor-sdks releases'
suite cluster-disasters all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite cluster-trials    all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite cluster-upkeep    all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite cluster-adoption  all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite cluster-people    all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
suite drills            all "$CLUSTER_PACKAGES" 'moto lab vendor-sdks'
VM_PACKAGES="$LAB_PACKAGES openssh-client mmdebstrap libfaketime e2fsprogs"
suite vms-debian-13     all "$VM_PACKAGES" 'moto lab qemu'
suite vms-debian-12     all "$VM_PACKAGES" 'moto lab qemu'
suite docker-drill      all 'debootstrap openssh-client' machine-images
