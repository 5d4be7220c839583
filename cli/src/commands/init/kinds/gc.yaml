# A gc removes the Swarm nodes of lost machines. It never destroys a machine.
properties:
  Model: swarm
  # A machine and a node belong together if their keys are equal. The swarm flavor sets this tag on both.
  InstanceObserver:
    Plugin: docker # change this to your group's Instance.Plugin
    Select: {infrakit.group: "NAME"}
    KeySelector: "{{ .Tags.infrakit_link }}"
  NodeObserver:
    Plugin: swarm/node
    KeySelector: "{{ .Tags.infrakit_link }}"
