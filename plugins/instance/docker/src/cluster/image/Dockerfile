ARG BASE
FROM ${BASE}
ARG ORCHESTRATOR
USER root
COPY packages.sh /usr/lib/infrakit-machine/
RUN /usr/lib/infrakit-machine/packages.sh ${ORCHESTRATOR} 2>&1
COPY configure.sh start.sh /usr/lib/infrakit-machine/
RUN /usr/lib/infrakit-machine/configure.sh 2>&1
ENV container=docker
# systemd shuts down at this signal.
STOPSIGNAL SIGRTMIN+3
ENTRYPOINT ["/usr/lib/infrakit-machine/start.sh"]
