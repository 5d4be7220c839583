# Three placeholder machines managed by Terraform, each represented by a file in /tmp.
# To use a real provider, see docs/plugins/terraform.md.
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
