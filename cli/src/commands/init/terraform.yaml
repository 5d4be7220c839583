  # Each member is a Terraform resource. terraform_data needs no provider and creates nothing: replace it with a
  # machine resource such as aws_instance, and configure the provider in the plugin's directory.
  Instance:
    Plugin: terraform
    Properties:
      resource:
        terraform_data:
          machine:
            input:
              image: IMAGE
