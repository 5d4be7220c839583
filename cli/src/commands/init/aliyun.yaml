  # Each member is an ECS instance. The plugin reads ALIBABA_CLOUD_ACCESS_KEY_ID and ALIBABA_CLOUD_ACCESS_KEY_SECRET.
  Instance:
    Plugin: aliyun
    Properties:
      CreateInstanceArgs:
        ImageId: IMAGE # from `aliyun ecs DescribeImages`
        InstanceType: ecs.e-c1m1.large
        VSwitchId: vsw-replace-this
        SecurityGroupId: sg-replace-this
        SystemDisk:
          Category: cloud_essd_entry
