# The versions of other software that InfraKit knows. `infrakit cluster versions` prints them.

# The newest is last, and `cluster init` writes it. A later minor version gets the components of the last.
# EndOfLife      from kubernetes.io/releases
# Containerd     with Runc, what a cluster pins when it first gets a release of this minor version
# MinContainerd  from containerd's RELEASES.md, if the distributions' packages are too old
# Verified       `run` on the test bed, `read` against the release notes, or `none`
Kubernetes:
  - {Minor: "1.31", EndOfLife: "2025-11-11", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.31.1, Verified: none}
  - {Minor: "1.32", EndOfLife: "2026-02-28", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.32.0, Verified: none}
  - {Minor: "1.33", EndOfLife: "2026-06-28", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.33.0, Verified: run}
  - {Minor: "1.34", EndOfLife: "2026-10-27", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.34.0, Verified: run}
  - {Minor: "1.35", EndOfLife: "2027-02-28", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.35.0, Verified: read}
  - {Minor: "1.36", EndOfLife: "2027-06-28", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.36.1, Verified: read, MinContainerd: "2.2"}
  - {Minor: "1.37", EndOfLife: "2027-10-28", Containerd: 2.3.4, Runc: 1.4.3, AWSController: v1.37.0, Verified: read, MinContainerd: "2.2"}

# The supported images, with the newest symbol versions of their C and C++ libraries. The oldest is first.
Systems:
  - {Name: ubuntu-22.04, GLIBC: "2.35", GLIBCXX: 3.4.30}
  - {Name: debian-12, GLIBC: "2.36", GLIBCXX: 3.4.30}
  - {Name: ubuntu-24.04, GLIBC: "2.39", GLIBCXX: 3.4.33}
  - {Name: debian-13, GLIBC: "2.41", GLIBCXX: 3.4.33}
  - {Name: ubuntu-26.04, GLIBC: "2.43", GLIBCXX: 3.4.34}

# The SHA-256 of the vendors' own builds, as kOps or Kubespray lists them. Never remove an entry, because running clusters need it.
Checksums:
  1.33.4/amd64/kubeadm: "a109ebcb68e52d3dd605d92f92460c884dcc8b68aebe442404af19b6d9d778ec"
  1.33.4/amd64/kubectl: "c2ba72c115d524b72aaee9aab8df8b876e1596889d2f3f27d68405262ce86ca1"
  1.33.4/amd64/kubelet: "109bd2607b054a477ede31c55ae814eae8e75543126dc4cea40b04424d843489"
  1.34.3/amd64/kubeadm: "f9ce265434d306e59d800b26f3049b8430ba71f815947f4bacdcdc33359417fb"
  1.34.3/amd64/kubectl: "ab60ca5f0fd60c1eb81b52909e67060e3ba0bd27e55a8ac147cbc2172ff14212"
  1.34.3/amd64/kubelet: "0e759f40bbc717c05227ae3994b77786f58f59ffa0137a34958c6b26fa5bcbbd"
  1.34.3/arm64/kubeadm: "697cf3aa54f1a5740b883a3b18a5d051b4032fd68ba89af626781a43ec9bccc3"
  1.34.3/arm64/kubectl: "46913a7aa0327f6cc2e1cc2775d53c4a2af5e52f7fd8dacbfbfd098e757f19e9"
  1.34.3/arm64/kubelet: "765b740e3ad9c590852652a2623424ec60e2dddce2c6280d7f042f56c8c98619"
  1.35.8/amd64/kubeadm: "1bbc64a2be5b300880ae9330c6bba592ec2a2b8ecb79c527b0c7cc0f44070e5e"
  1.35.8/amd64/kubectl: "874d5e72dbb819f43cff16bcd1e4f8bac5b7f2361fe1e55049b0a6c676fb0cbf"
  1.35.8/amd64/kubelet: "6971b9f95e54dbed67a2271abe6e78f8cc2894494649f3cf39e4b25a82dca923"
  1.35.8/arm64/kubeadm: "8956730f3ae46ebdb95e95845542f71d844f74affd69c14634a58d1fe3510d86"
  1.35.8/arm64/kubectl: "cc749967b62f4422260bc9c0aa7a7c55f45175ae38cb8d95767b5d2b7e04c1fd"
  1.35.8/arm64/kubelet: "7744f84c49df6dff7d0a0471f9acef31568c02459659de83aa279cf3a04b1714"
  1.36.4/amd64/kubeadm: "10d054585907f2c8bb823c84f6a66b3bd2a474c3d795475f04e9a44f78650fe6"
  1.36.4/amd64/kubectl: "8b8f088da2dab964f853b38464033b1be15ede2839eca751482357c45abdd05a"
  1.36.4/amd64/kubelet: "cf2562db46c48ab84cc3791540778ee7fb1a0a008529adbb434723dd02ed8b4b"
  1.36.4/arm64/kubeadm: "6a849c07d3e1c708f5c40f1ac8be03a56124204dfc7e1931e4113634019c0dad"
  1.36.4/arm64/kubectl: "0ecf44450ee6063bf19dd166a103ee6df4a9034455c2abce626e6eea657d73fb"
  1.36.4/arm64/kubelet: "fd53ea3fcbd077844f50a3c67e9b52f62972a563674956bab0c0f4fb7ea37d50"
  1.37.3/amd64/kubeadm: "7c3088f320de24b5bbf14998b2e4c6f04bf723e6346d923c843a671c3eae8e44"
  1.37.3/amd64/kubectl: "9a1b55af2795b25dd288dbef62387db9b5530087ab918d28c6ad067f2e3cb07c"
  1.37.3/amd64/kubelet: "2e70bce3577027e4c841a960cf357f6225995deb7e00a3b1a411723a820f36ae"
  1.37.3/arm64/kubeadm: "84c049c6cdb31ad66b4cecd4fbbd3a1ec188b866150341b6ad18da563b1db6da"
  1.37.3/arm64/kubectl: "da160b41491cc5c5e575d78bb665810fb900f70fad666d834094b24ec56d304f"
  1.37.3/arm64/kubelet: "6cee0b602c761034f9327b448bef5ce9e1312d3960b8c9c95bf049d58a14f016"
  1.4.3/amd64/runc: "f6ae8efc0fa40079e1475e97cbe9d1bd3f106a28d6af78a11d9f1bd565515e60"
  1.4.3/arm64/runc: "633301e2e32f8a5ad54031aab4901eb00308bec677dd15faa2751e8f9dab5ca4"
  2.3.4/amd64/containerd: "9d68969855fbf676cdb8ed758e420fb048d61f984f61de3e53eddfebe484d168"
  2.3.4/arm64/containerd: "a985fbb7e18fc0362d31a055338f5d7b0e087a3e27f14c70d1c5965399a29f95"
