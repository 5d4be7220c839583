# Three machines by Terraform. Each is a file in /tmp here; docs/plugins/terraform.md says how they become those of a provider.
kind: group
metadata:
  name: machines
properties:
  Allocation:
    Size: 3
  Instance:
    Plugin: terraform
    Properties:
      resource:
        terraform_data:
          machine:
            provisioner:
              - local-exec: {command: "echo '${self.input.user_data}' > /tmp/machine-${self.id}"}
              - local-exec: {command: "rm -f /tmp/machine-${self.id}", when: destroy}
  Flavor:
    Plugin: vanilla
    Properties:
      Init: [echo hello]
