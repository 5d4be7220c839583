kind: cluster
metadata:
  name: prod
options:
  Groups:
  - prod-control-plane
  - prod-cheap
  Images:
    prod-cheap:
      Field: /RunInstancesInput/ImageId
      Newest: "resolve:newest:136693071363/debian-13-arm64-*"
    prod-control-plane:
      Field: /RunInstancesInput/ImageId
      Newest: "resolve:newest:136693071363/debian-13-amd64-*"
  Resolved:
    ControlPlaneRunsPods: "false"
    Layout: "3"
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    Variables: ""
    aws.image.debian-13.amd64.device: /dev/xvda
    aws.image.debian-13.amd64.id: ami-00000002
    aws.image.debian-13.amd64.size: "40"
    aws.image.debian-13.arm64.device: /dev/xvda
    aws.image.debian-13.arm64.id: ami-00000003
    aws.image.debian-13.arm64.size: "40"
    aws.type.t3.medium.architecture: amd64
    aws.type.t3.medium.zones: us-east-1a,us-east-1b,us-east-1c
    aws.type.t4g.small.architecture: arm64
    aws.type.t4g.small.zones: us-east-1a,us-east-1b,us-east-1c
    aws.zones: us-east-1a,us-east-1b,us-east-1c
properties:
  Access:
    From:
    - "203.0.113.7/32"
    PublicPorts:
    - 443
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
  ControlPlane:
    LoadBalancer: true
    Size: 3
    Type: t3.medium
  Provider:
    Location: us-east-1
    Options:
      listing-lag: "3s"
    Plugin: aws
  Swarm: {}
  Workers:
    cheap:
      Size: 2
      Spot: true
      Type: t4g.small
---
kind: resource
metadata:
  name: prod
properties:
  api:
    plugin: aws/elbv2-loadbalancer
    properties:
      CreateLoadBalancerV2Input:
        Scheme: internet-facing
        SecurityGroups:
        - "@depend('firewall-api/ID')@"
        Subnets:
        - "@depend('subnet-us-east-1a/ID')@"
        - "@depend('subnet-us-east-1b/ID')@"
        - "@depend('subnet-us-east-1c/ID')@"
        Type: network
      ModifyLoadBalancerV2AttributesInput:
        Attributes:
        - Key: load_balancing.cross_zone.enabled
          Value: "true"
      Tags:
        Name: prod-api
    tags:
      infrakit.part-of: prod
  firewall:
    plugin: aws/ec2-securitygroup
    properties:
      AuthorizeSecurityGroupIngressInput:
        IpPermissions:
        - FromPort: 22
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "203.0.113.7/32"
          ToPort: 22
        - FromPort: 7701
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "203.0.113.7/32"
          ToPort: 7701
      CreateSecurityGroupInput:
        Description: SSH and the APIs of the control plane
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-firewall
    tags:
      infrakit.part-of: prod
  firewall-api:
    plugin: aws/ec2-securitygroup
    properties:
      AuthorizeSecurityGroupIngressInput:
        IpPermissions:
        - FromPort: 7701
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "203.0.113.7/32"
          ToPort: 7701
      CreateSecurityGroupInput:
        Description: The load balancer of the APIs
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-firewall-api
    tags:
      infrakit.part-of: prod
  gateway:
    plugin: aws/ec2-internetgateway
    properties:
      AttachInternetGatewayInput:
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-gateway
    tags:
      infrakit.part-of: prod
  network:
    plugin: aws/ec2-vpc
    properties:
      CreateVpcInput:
        CidrBlock: "10.0.0.0/16"
      ModifyVpcAttributeInputs:
      - EnableDnsHostnames:
          Value: true
      Tags:
        Name: prod-network
    tags:
      infrakit.part-of: prod
  nodes:
    plugin: aws/ec2-securitygroup
    properties:
      AuthorizeSecurityGroupIngressInput:
        IpPermissions:
        - FromPort: 443
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "0.0.0.0/0"
          ToPort: 443
        - IpProtocol: "-1"
          IpRanges:
          - CidrIp: "10.0.0.0/16"
      CreateSecurityGroupInput:
        Description: Traffic within the cluster, and public ports
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-nodes
    tags:
      infrakit.part-of: prod
  profile:
    plugin: aws/iam-instanceprofile
    properties:
      AddRoleToInstanceProfileInput:
        RoleName: "@depend('role/ID')@"
      Tags:
        Name: prod-profile
    tags:
      infrakit.part-of: prod
  role:
    plugin: aws/iam-role
    properties:
      CreateRoleInput:
        AssumeRolePolicyDocument: "{\"Version\":\"2012-10-17\",\"Statement\":[{\"Effect\":\"Allow\",\"Principal\":{\"Service\":\"ec2.amazonaws.com\"},\"Action\":\"sts:AssumeRole\"}]}"
      PutRolePolicyInputs:
      - PolicyDocument: "{\"Version\":\"2012-10-17\",\"Statement\":[{\"Sid\":\"Read\",\"Effect\":\"Allow\",\"Action\":[\"ec2:GetSecurityGroupsForVpc\",\"ec2:DescribeAccountAttributes\",\"ec2:DescribeImages\",\"ec2:DescribeInstanceTypes\",\"ec2:DescribeInstances\",\"ec2:DescribeInternetGateways\",\"ec2:DescribeKeyPairs\",\"ec2:DescribeRouteTables\",\"ec2:DescribeSecurityGroups\",\"ec2:DescribeSubnets\",\"ec2:DescribeVolumes\",\"ec2:DescribeVpcs\",\"elasticloadbalancing:DescribeListeners\",\"elasticloadbalancing:DescribeLoadBalancerAttributes\",\"elasticloadbalancing:DescribeLoadBalancers\",\"elasticloadbalancing:DescribeTags\",\"elasticloadbalancing:DescribeTargetGroups\",\"elasticloadbalancing:DescribeTargetHealth\",\"iam:ListInstanceProfiles\",\"iam:ListRoles\"],\"Resource\":\"*\"},{\"Sid\":\"UseOwnRole\",\"Effect\":\"Allow\",\"Action\":[\"iam:GetInstanceProfile\",\"iam:GetRole\",\"iam:PassRole\"],\"Resource\":[\"arn:aws:iam::*:instance-profile/infrakit/us-east-1/prod/*\",\"arn:aws:iam::*:role/infrakit/us-east-1/prod/*\"]},{\"Sid\":\"CreateOnlyWithTheTag\",\"Effect\":\"Allow\",\"Action\":[\"ec2:CreateVolume\",\"ec2:RunInstances\",\"elasticloadbalancing:CreateLoadBalancer\",\"elasticloadbalancing:CreateTargetGroup\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:instance/*\",\"arn:aws:ec2:us-east-1:*:volume/*\",\"arn:aws:elasticloadbalancing:us-east-1:*:*\"],\"Condition\":{\"StringEquals\":{\"aws:RequestTag/infrakit.part-of\":\"prod\"}}},{\"Sid\":\"CreateSecurityGroupsOnlyWithTheTag\",\"Effect\":\"Allow\",\"Action\":[\"ec2:CreateSecurityGroup\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:security-group/*\"],\"Condition\":{\"StringEquals\":{\"aws:RequestTag/infrakit.part-of\":\"prod\"}}},{\"Sid\":\"TagAtCreation\",\"Effect\":\"Allow\",\"Action\":[\"ec2:CreateTags\"],\"Resource\":\"arn:aws:ec2:us-east-1:*:*\",\"Condition\":{\"StringEquals\":{\"ec2:CreateAction\":[\"CreateSecurityGroup\",\"CreateVolume\",\"RunInstances\"]}}},{\"Sid\":\"TagLoadBalancersAtCreation\",\"Effect\":\"Allow\",\"Action\":[\"elasticloadbalancing:AddTags\"],\"Resource\":\"arn:aws:elasticloadbalancing:us-east-1:*:*\",\"Condition\":{\"StringEquals\":{\"elasticloadbalancing:CreateAction\":[\"CreateListener\",\"CreateLoadBalancer\",\"CreateTargetGroup\"]}}},{\"Sid\":\"UseAndChangeOnlyWithTheTag\",\"Effect\":\"Allow\",\"Action\":[\"ec2:AttachVolume\",\"ec2:AuthorizeSecurityGroupIngress\",\"ec2:CreateSecurityGroup\",\"ec2:CreateTags\",\"ec2:DeleteSecurityGroup\",\"ec2:DeleteTags\",\"ec2:DeleteVolume\",\"ec2:GetConsoleOutput\",\"ec2:ModifyInstanceAttribute\",\"ec2:ModifyVolume\",\"ec2:RebootInstances\",\"ec2:RevokeSecurityGroupIngress\",\"ec2:RunInstances\",\"ec2:StartInstances\",\"ec2:StopInstances\",\"ec2:TerminateInstances\",\"elasticloadbalancing:AddTags\",\"elasticloadbalancing:CreateListener\",\"elasticloadbalancing:DeleteListener\",\"elasticloadbalancing:DeleteLoadBalancer\",\"elasticloadbalancing:DeleteTargetGroup\",\"elasticloadbalancing:DeregisterTargets\",\"elasticloadbalancing:ModifyListener\",\"elasticloadbalancing:ModifyLoadBalancerAttributes\",\"elasticloadbalancing:ModifyTargetGroup\",\"elasticloadbalancing:RegisterTargets\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:*\",\"arn:aws:elasticloadbalancing:us-east-1:*:*\"],\"Condition\":{\"StringEquals\":{\"aws:ResourceTag/infrakit.part-of\":\"prod\"}}},{\"Sid\":\"UseInLaunches\",\"Effect\":\"Allow\",\"Action\":[\"ec2:RunInstances\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:capacity-reservation/*\",\"arn:aws:ec2:us-east-1:*:image/*\",\"arn:aws:ec2:us-east-1:*:key-pair/*\",\"arn:aws:ec2:us-east-1:*:launch-template/*\",\"arn:aws:ec2:us-east-1:*:network-interface/*\",\"arn:aws:ec2:us-east-1:*:placement-group/*\",\"arn:aws:ec2:us-east-1:*:snapshot/*\",\"arn:aws:ec2:us-east-1:*:spot-instances-request/*\",\"arn:aws:ec2:us-east-1:*:volume/*\"]},{\"Sid\":\"AddRules\",\"Effect\":\"Allow\",\"Action\":[\"ec2:AuthorizeSecurityGroupIngress\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:security-group-rule/*\"]},{\"Sid\":\"KeepAttachedVolumes\",\"Effect\":\"Allow\",\"Action\":[\"ec2:ModifyInstanceAttribute\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:volume/*\"]}]}"
        PolicyName: control-plane
      Tags:
        Name: prod-role
    tags:
      infrakit.part-of: prod
  routes:
    plugin: aws/ec2-routetable
    properties:
      CreateRouteInputs:
      - DestinationCidrBlock: "0.0.0.0/0"
        GatewayId: "@depend('gateway/ID')@"
      CreateRouteTableInput:
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-routes
    tags:
      infrakit.part-of: prod
  subnet-us-east-1a:
    plugin: aws/ec2-subnet
    properties:
      CreateSubnetInput:
        AvailabilityZone: us-east-1a
        CidrBlock: "10.0.0.0/18"
        VpcId: "@depend('network/ID')@"
      RouteTableAssociation:
        RouteTableId: "@depend('routes/ID')@"
      Tags:
        Name: prod-subnet-us-east-1a
    tags:
      infrakit.part-of: prod
  subnet-us-east-1b:
    plugin: aws/ec2-subnet
    properties:
      CreateSubnetInput:
        AvailabilityZone: us-east-1b
        CidrBlock: "10.0.64.0/18"
        VpcId: "@depend('network/ID')@"
      RouteTableAssociation:
        RouteTableId: "@depend('routes/ID')@"
      Tags:
        Name: prod-subnet-us-east-1b
    tags:
      infrakit.part-of: prod
  subnet-us-east-1c:
    plugin: aws/ec2-subnet
    properties:
      CreateSubnetInput:
        AvailabilityZone: us-east-1c
        CidrBlock: "10.0.128.0/18"
        VpcId: "@depend('network/ID')@"
      RouteTableAssociation:
        RouteTableId: "@depend('routes/ID')@"
      Tags:
        Name: prod-subnet-us-east-1c
    tags:
      infrakit.part-of: prod
---
kind: group
metadata:
  name: prod-control-plane
properties:
  Allocation:
    Size: 3
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: swarm/manager
      Properties:
        AddressPool: "10.192.0.0/12"
        BootService:
          Architecture: amd64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
          Manager:
            Environment: {}
            Files: {}
            Options:
              aws.iam-path: /infrakit/us-east-1/prod/
              aws.listing-lag: "3s"
              aws.namespace: infrakit.part-of=prod
              aws.region: us-east-1
              aws.types: ec2-instance,elbv2-loadbalancer,ec2-volume,ec2-securitygroup,ec2-routetable,ec2-subnet,ec2-internetgateway,ec2-vpc,iam-instanceprofile,iam-role
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      InstanceTypes:
      - t3.medium
      RunInstancesInput:
        BlockDeviceMappings:
        - DeviceName: /dev/xvda
          Ebs:
            DeleteOnTermination: true
            Encrypted: true
            VolumeSize: 40
            VolumeType: gp3
        IamInstanceProfile:
          Name: "@depend('prod/profile/ID')@"
        ImageId: ami-00000002
        MetadataOptions:
          HttpEndpoint: enabled
          HttpPutResponseHopLimit: 1
          HttpTokens: required
        NetworkInterfaces:
        - AssociatePublicIpAddress: true
          DeviceIndex: 0
          Groups:
          - "@depend('prod/nodes/ID')@"
          - "@depend('prod/firewall/ID')@"
      Subnets:
      - "@depend('prod/subnet-us-east-1a/ID')@"
      - "@depend('prod/subnet-us-east-1b/ID')@"
      - "@depend('prod/subnet-us-east-1c/ID')@"
      Tags:
        image-source: "resolve:newest:136693071363/debian-13-amd64-*"
  Updating:
    HealthyDeadline: "15m"
---
kind: group
metadata:
  name: prod-cheap
properties:
  Allocation:
    Size: 2
  Flavor:
    Plugin: combo
    Properties:
    - Plugin: vanilla
      Properties:
        Tags:
          infrakit.part-of: prod
    - Plugin: swarm/worker
      Properties:
        BootService:
          Architecture: arm64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
  Healing:
    AbsentFor: "30s"
    Replace: true
    Start: true
  Instance:
    Plugin: aws/ec2-instance
    Properties:
      InstanceTypes:
      - t4g.small
      RunInstancesInput:
        BlockDeviceMappings:
        - DeviceName: /dev/xvda
          Ebs:
            DeleteOnTermination: true
            Encrypted: true
            VolumeSize: 40
            VolumeType: gp3
        ImageId: ami-00000003
        MetadataOptions:
          HttpEndpoint: enabled
          HttpPutResponseHopLimit: 1
          HttpTokens: required
        NetworkInterfaces:
        - AssociatePublicIpAddress: true
          DeviceIndex: 0
          Groups:
          - "@depend('prod/nodes/ID')@"
      Spot:
        FallbackToOnDemand: false
      Subnets:
      - "@depend('prod/subnet-us-east-1a/ID')@"
      - "@depend('prod/subnet-us-east-1b/ID')@"
      - "@depend('prod/subnet-us-east-1c/ID')@"
      Tags:
        image-source: "resolve:newest:136693071363/debian-13-arm64-*"
  Updating:
    HealthyDeadline: "15m"
---
kind: ingress
metadata:
  name: prod-api
properties:
- Backends:
    Groups:
    - group/prod-control-plane
  HealthChecks:
  - BackendPort: 7701
  L4Plugin: "aws/@depend('prod/api/Properties/LoadBalancerName')@"
  Routes:
  - LoadBalancerPort: 7701
    LoadBalancerProtocol: tcp
    Port: 7701
    Protocol: tcp
