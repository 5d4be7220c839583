# A machine of deploy/kubernetes/bootstrap-demo. deploy/kubernetes/image builds the base.
ARG BASE
FROM ${BASE}
COPY containerd.toml /etc/containerd/config.toml
COPY infrakit machine /usr/bin/
ENV INFRAKIT_PLUGINS_DIR=/run/infrakit/plugins INFRAKIT_HOST=/var/lib/infrakit/manager.sock KUBECONFIG=/etc/kubernetes/admin.conf
CMD ["/usr/bin/machine", "boot"]
