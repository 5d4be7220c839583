# A machine of the Swarm demonstration: `deploy/swarm/bootstrap-demo` makes the base and this image.
ARG BASE
FROM ${BASE}
COPY infrakit /usr/bin/infrakit
COPY machine /usr/sbin/
# Its control groups are there already, and an engine in a container may not make itself less likely to be killed.
RUN mkdir -p /etc/docker && echo '{"oom-score-adjust": 0}' >/etc/docker/daemon.json && echo cgroup >>/etc/fstab
ENV INFRAKIT_PLUGINS_DIR=/run/infrakit/plugins INFRAKIT_HOST=/var/lib/infrakit/manager.sock
CMD ["/usr/sbin/machine", "boot"]
