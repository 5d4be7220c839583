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
    CloudController: "true"
    ControlPlaneRunsPods: "false"
    Kubernetes.Containerd.1.34.3: "2.3.4"
    Kubernetes.Release.1.34.3: "1.34.3"
    Kubernetes.Runc.1.34.3: "1.4.3"
    Layout: "3"
    SSHKey: ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
    Variables: ""
    aws.image.debian-13.amd64.device: /dev/xvda
    aws.image.debian-13.amd64.id: ami-00000002
    aws.image.debian-13.amd64.size: "40"
    aws.image.debian-13.arm64.device: /dev/xvda
    aws.image.debian-13.arm64.id: ami-00000003
    aws.image.debian-13.arm64.size: "40"
    aws.reads-offerings: "true"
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
  Kubernetes:
    Version: "1.34.3"
  MaxAge: "30d"
  Provider:
    Location: us-east-1
    Options:
      listing-lag: "3s"
    Plugin: aws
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
        - FromPort: 6443
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "203.0.113.7/32"
          ToPort: 6443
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
        - FromPort: 6443
          IpProtocol: tcp
          IpRanges:
          - CidrIp: "203.0.113.7/32"
          ToPort: 6443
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
      - PolicyDocument: "{\"Version\":\"2012-10-17\",\"Statement\":[{\"Effect\":\"Allow\",\"Action\":\"ec2:DescribeInstanceTypeOfferings\",\"Resource\":\"*\"}]}"
        PolicyName: offerings
      - PolicyDocument: "{\"Version\":\"2012-10-17\",\"Statement\":[{\"Sid\":\"Read\",\"Effect\":\"Allow\",\"Action\":[\"ec2:DescribeAvailabilityZones\",\"ec2:DescribeInstanceTopology\",\"ec2:DescribeRegions\",\"ec2:DescribeSnapshots\",\"ec2:DescribeTags\",\"ec2:DescribeVolumeStatus\",\"ec2:DescribeVolumesModifications\",\"elasticloadbalancing:DescribeLoadBalancerPolicies\",\"elasticloadbalancing:DescribeTargetGroupAttributes\"],\"Resource\":\"*\"},{\"Sid\":\"CreateOnlyWithTheControllersTag\",\"Effect\":\"Allow\",\"Action\":[\"ec2:CreateSecurityGroup\",\"elasticloadbalancing:CreateListener\",\"elasticloadbalancing:CreateLoadBalancer\",\"elasticloadbalancing:CreateTargetGroup\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:security-group/*\",\"arn:aws:elasticloadbalancing:us-east-1:*:*\"],\"Condition\":{\"StringEquals\":{\"aws:RequestTag/kubernetes.io/cluster/infrakit-prod\":\"owned\"}}},{\"Sid\":\"ChangeOnlyWithTheControllersTag\",\"Effect\":\"Allow\",\"Action\":[\"ec2:AuthorizeSecurityGroupIngress\",\"ec2:CreateTags\",\"ec2:DeleteSecurityGroup\",\"ec2:RevokeSecurityGroupIngress\",\"elasticloadbalancing:AddTags\",\"elasticloadbalancing:ApplySecurityGroupsToLoadBalancer\",\"elasticloadbalancing:AttachLoadBalancerToSubnets\",\"elasticloadbalancing:ConfigureHealthCheck\",\"elasticloadbalancing:CreateListener\",\"elasticloadbalancing:CreateLoadBalancerListeners\",\"elasticloadbalancing:CreateLoadBalancerPolicy\",\"elasticloadbalancing:DeleteListener\",\"elasticloadbalancing:DeleteLoadBalancer\",\"elasticloadbalancing:DeleteLoadBalancerListeners\",\"elasticloadbalancing:DeleteTargetGroup\",\"elasticloadbalancing:DeregisterInstancesFromLoadBalancer\",\"elasticloadbalancing:DeregisterTargets\",\"elasticloadbalancing:DetachLoadBalancerFromSubnets\",\"elasticloadbalancing:ModifyListener\",\"elasticloadbalancing:ModifyLoadBalancerAttributes\",\"elasticloadbalancing:ModifyTargetGroup\",\"elasticloadbalancing:ModifyTargetGroupAttributes\",\"elasticloadbalancing:RegisterInstancesWithLoadBalancer\",\"elasticloadbalancing:RegisterTargets\",\"elasticloadbalancing:SetLoadBalancerPoliciesForBackendServer\",\"elasticloadbalancing:SetLoadBalancerPoliciesOfListener\",\"elasticloadbalancing:SetSecurityGroups\"],\"Resource\":[\"arn:aws:ec2:us-east-1:*:security-group/*\",\"arn:aws:elasticloadbalancing:us-east-1:*:*\"],\"Condition\":{\"StringEquals\":{\"aws:ResourceTag/kubernetes.io/cluster/infrakit-prod\":\"owned\"}}},{\"Sid\":\"DetachVolumes\",\"Effect\":\"Allow\",\"Action\":[\"ec2:DetachVolume\"],\"Resource\":\"arn:aws:ec2:us-east-1:*:*\",\"Condition\":{\"StringEquals\":{\"aws:ResourceTag/infrakit.part-of\":\"prod\"}}}]}"
        PolicyName: cloud-controller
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
  services:
    plugin: aws/ec2-securitygroup
    properties:
      CreateSecurityGroupInput:
        Description: The load balancers of Kubernetes Services
        VpcId: "@depend('network/ID')@"
      Tags:
        Name: prod-services
        kubernetes.io/cluster/infrakit-prod: owned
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
        kubernetes.io/cluster/infrakit-prod: owned
        kubernetes.io/role/elb: "1"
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
        kubernetes.io/cluster/infrakit-prod: owned
        kubernetes.io/role/elb: "1"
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
        kubernetes.io/cluster/infrakit-prod: owned
        kubernetes.io/role/elb: "1"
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
    - Plugin: kubernetes/manager
      Properties:
        AddOns:
          cloud-controller:
            Manifest: |
              # The cloud controller runs before any Node is initialized, so it depends on neither the CNI nor cluster DNS. Its pods elect a leader.
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: cloud-controller, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:cloud-controller"}
              rules:
                - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch, update, patch, delete]}
                - {apiGroups: [""], resources: [services], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [""], resources: [nodes/status, services/status], verbs: [update, patch]}
                - {apiGroups: [""], resources: [events], verbs: [create, update, patch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:cloud-controller"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:cloud-controller"}
              subjects: [{kind: ServiceAccount, name: cloud-controller, namespace: kube-system}]
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: Role
              metadata: {name: "infrakit:cloud-controller", namespace: kube-system}
              rules:
                - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}
                - {apiGroups: [""], resources: [configmaps], verbs: [get, list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: RoleBinding
              metadata: {name: "infrakit:cloud-controller", namespace: kube-system}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "infrakit:cloud-controller"}
              subjects: [{kind: ServiceAccount, name: cloud-controller, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: cloud-controller, namespace: kube-system}
              stringData: {"AWS_REGION":"us-east-1"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: cloud-controller, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: cloud-controller}}
                template:
                  metadata: {labels: {app: cloud-controller}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {node-role.kubernetes.io/control-plane: ""}
                    priorityClassName: system-cluster-critical
                    serviceAccountName: cloud-controller
                    tolerations: [{operator: Exists}]
                    containers:
                      - name: controller
                        image: registry.k8s.io/provider-aws/cloud-controller-manager:v1.34.0@sha256:389f84eb8be523c1f3dc97b8e6cf48013a20f19e6c23dad7259ac26297b11940
                        args: ["--cloud-provider=aws","--configure-cloud-routes=false","--bind-address=127.0.0.1"]
                        envFrom: [{secretRef: {name: cloud-controller}}]
                        resources: {requests: {cpu: 50m, memory: 50Mi}}
          csi-driver:
            Manifest: |
              # The driver's controller runs on the control plane, which has the credentials. Only the host's network reaches EC2's metadata.
              apiVersion: storage.k8s.io/v1
              kind: CSIDriver
              metadata: {name: ebs.csi.aws.com}
              spec: {attachRequired: true, fsGroupPolicy: File}
              ---
              apiVersion: storage.k8s.io/v1
              kind: StorageClass
              metadata: {name: gp3, annotations: {storageclass.kubernetes.io/is-default-class: "true"}}
              provisioner: ebs.csi.aws.com
              parameters: {"encrypted":"true","type":"gp3"}
              allowVolumeExpansion: true
              volumeBindingMode: WaitForFirstConsumer
              ---
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: csi-controller, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:csi-controller"}
              rules:
                - {apiGroups: [""], resources: [nodes, pods], verbs: [get, list, watch]}
                - {apiGroups: [""], resources: [persistentvolumes], verbs: [get, list, watch, create, update, patch, delete]}
                - {apiGroups: [""], resources: [persistentvolumeclaims, persistentvolumeclaims/status], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [""], resources: [events], verbs: [list, watch, create, update, patch]}
                - {apiGroups: [storage.k8s.io], resources: [csinodes, storageclasses, volumeattributesclasses], verbs: [get, list, watch]}
                - {apiGroups: [storage.k8s.io], resources: [volumeattachments, volumeattachments/status], verbs: [get, list, watch, update, patch]}
                - {apiGroups: [snapshot.storage.k8s.io], resources: [volumesnapshots, volumesnapshotcontents], verbs: [get, list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:csi-controller"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:csi-controller"}
              subjects: [{kind: ServiceAccount, name: csi-controller, namespace: kube-system}]
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: Role
              metadata: {name: "infrakit:csi-controller", namespace: kube-system}
              rules:
                - {apiGroups: [coordination.k8s.io], resources: [leases], verbs: [get, list, watch, create, update]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: RoleBinding
              metadata: {name: "infrakit:csi-controller", namespace: kube-system}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: "infrakit:csi-controller"}
              subjects: [{kind: ServiceAccount, name: csi-controller, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: csi-controller, namespace: kube-system}
              stringData: {"AWS_REGION":"us-east-1"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: csi-controller, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: csi-controller}}
                template:
                  metadata: {labels: {app: csi-controller}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {node-role.kubernetes.io/control-plane: ""}
                    priorityClassName: system-cluster-critical
                    serviceAccountName: csi-controller
                    tolerations: [{operator: Exists}]
                    volumes: [{name: socket, emptyDir: {}}]
                    containers:
                      - name: driver
                        image: registry.k8s.io/provider-aws/aws-ebs-csi-driver:v1.53.0@sha256:05a18dd73c29c24118544e875d08fc9e79919adfed64f1f055477093b89a37b3
                        args: ["controller","--endpoint=$(CSI_ENDPOINT)","--extra-tags=infrakit.part-of=prod,infrakit.created-for=@depend('prod/network/Tags/infrakit.owner')@"]
                        env: [{name: CSI_ENDPOINT, value: "unix:///run/csi/socket"}]
                        envFrom: [{secretRef: {name: csi-controller}}]
                        resources: {requests: {cpu: 20m, memory: 100Mi}}
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: provisioner
                        image: registry.k8s.io/sig-storage/csi-provisioner:v6.2.0@sha256:6be9f63ca4caa6c46aae55aa372500949d8a21473d72f819da1f746076b32d4e
                        args: [--leader-election, --timeout=60s, --default-fstype=ext4, --extra-create-metadata]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: attacher
                        image: registry.k8s.io/sig-storage/csi-attacher:v4.11.0@sha256:b74b05b39501565022883fc128002b4cb857a7bb6c858606bcb3fdedba0b0b80
                        args: [--leader-election, --timeout=60s, --default-fstype=ext4]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
                      - name: resizer
                        image: registry.k8s.io/sig-storage/csi-resizer:v2.1.0@sha256:589e525cddef6d768e68da1f0bc9ffd0a24bf3add3dd010648eb7189976fde79
                        args: [--leader-election, --timeout=60s, --handle-volume-inuse-error=false]
                        volumeMounts: [{name: socket, mountPath: /run/csi}]
              ---
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: csi-node, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:csi-node"}
              rules:
                - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
                - {apiGroups: [storage.k8s.io], resources: [csinodes], verbs: [get]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:csi-node"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:csi-node"}
              subjects: [{kind: ServiceAccount, name: csi-node, namespace: kube-system}]
              ---
              apiVersion: v1
              kind: Secret
              metadata: {name: csi-node, namespace: kube-system}
              stringData: {"AWS_REGION":"us-east-1"}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: csi-node, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: csi-node}}
                updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
                template:
                  metadata: {labels: {app: csi-node}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {kubernetes.io/os: linux}
                    priorityClassName: system-node-critical
                    serviceAccountName: csi-node
                    tolerations: [{operator: Exists}]
                    volumes:
                      - {name: socket, hostPath: {path: /var/lib/kubelet/plugins/ebs.csi.aws.com, type: DirectoryOrCreate}}
                      - {name: registration, hostPath: {path: /var/lib/kubelet/plugins_registry, type: Directory}}
                      - {name: kubelet, hostPath: {path: /var/lib/kubelet, type: Directory}}
                      - {name: devices, hostPath: {path: /dev, type: Directory}}
                    containers:
                      - name: driver
                        image: registry.k8s.io/provider-aws/aws-ebs-csi-driver:v1.53.0@sha256:05a18dd73c29c24118544e875d08fc9e79919adfed64f1f055477093b89a37b3
                        args: ["node","--endpoint=$(CSI_ENDPOINT)"]
                        env:
                          - {name: CSI_ENDPOINT, value: "unix:///run/csi/socket"}
                          - {name: CSI_NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}
                        envFrom: [{secretRef: {name: csi-node}}]
                        resources: {requests: {cpu: 10m, memory: 40Mi}}
                        securityContext: {privileged: true}
                        volumeMounts:
                          - {name: socket, mountPath: /run/csi}
                          - {name: kubelet, mountPath: /var/lib/kubelet, mountPropagation: Bidirectional}
                          - {name: devices, mountPath: /dev}
                      - name: registrar
                        image: registry.k8s.io/sig-storage/csi-node-driver-registrar:v2.16.0
                        args: [--kubelet-registration-path=/var/lib/kubelet/plugins/ebs.csi.aws.com/socket]
                        volumeMounts: [{name: socket, mountPath: /run/csi}, {name: registration, mountPath: /registration}]
          flannel:
            Manifest: |
              # Flannel with VXLAN. The names are those of Flannel's own manifest, so that its documentation applies.
              apiVersion: v1
              kind: Namespace
              metadata: {name: kube-flannel, labels: {pod-security.kubernetes.io/enforce: privileged}}
              ---
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: flannel, namespace: kube-flannel}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: flannel}
              rules:
                - {apiGroups: [""], resources: [nodes], verbs: [get, list, watch]}
                - {apiGroups: [""], resources: [nodes/status], verbs: [patch]}
                - {apiGroups: [""], resources: [pods], verbs: [get]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: flannel}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: flannel}
              subjects: [{kind: ServiceAccount, name: flannel, namespace: kube-flannel}]
              ---
              apiVersion: v1
              kind: ConfigMap
              metadata: {name: kube-flannel-cfg, namespace: kube-flannel}
              data:
                net-conf.json: |
                  {"Network": "10.244.0.0/14", "Backend": {"Type": "vxlan"}}
                cni-conf.json: |
                  {"cniVersion": "0.3.1", "name": "cbr0", "plugins": [
                    {"type": "flannel", "delegate": {"hairpinMode": true, "isDefaultGateway": true}},
                    {"type": "portmap", "capabilities": {"portMappings": true}}]}
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: kube-flannel-ds, namespace: kube-flannel}
              spec:
                selector: {matchLabels: {app: flannel, k8s-app: flannel}}
                template:
                  metadata: {labels: {app: flannel, k8s-app: flannel}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {kubernetes.io/os: linux}
                    priorityClassName: system-node-critical
                    serviceAccountName: flannel
                    tolerations: [{operator: Exists}]
                    volumes:
                      - {name: flannel-cfg, configMap: {name: kube-flannel-cfg}}
                      - {name: cni-plugin, hostPath: {path: /opt/cni/bin, type: DirectoryOrCreate}}
                      - {name: cni, hostPath: {path: /etc/cni/net.d, type: DirectoryOrCreate}}
                      - {name: run, hostPath: {path: /run/flannel, type: DirectoryOrCreate}}
                      - {name: xtables-lock, hostPath: {path: /run/xtables.lock, type: FileOrCreate}}
                    initContainers:
                      - name: install-cni-plugin
                        image: ghcr.io/flannel-io/flannel-cni-plugin:v1.8.0-flannel1
                        command: [cp, -f, /flannel, /opt/cni/bin/flannel]
                        volumeMounts: [{name: cni-plugin, mountPath: /opt/cni/bin}]
                      - name: install-cni
                        image: ghcr.io/flannel-io/flannel:v0.27.4
                        command: [cp, -f, /etc/kube-flannel/cni-conf.json, /etc/cni/net.d/10-flannel.conflist]
                        volumeMounts: [{name: cni, mountPath: /etc/cni/net.d}, {name: flannel-cfg, mountPath: /etc/kube-flannel}]
                    containers:
                      - name: kube-flannel
                        image: ghcr.io/flannel-io/flannel:v0.27.4
                        # Without --iface, Flannel uses the interface of the default route, which is public on Hetzner and DigitalOcean.
                        command: [/opt/bin/flanneld, --kube-subnet-mgr, --ip-masq, "--iface=$(NODE_IP)"]
                        env:
                          - {name: NODE_IP, valueFrom: {fieldRef: {fieldPath: status.hostIP}}}
                          - {name: POD_NAME, valueFrom: {fieldRef: {fieldPath: metadata.name}}}
                          - {name: POD_NAMESPACE, valueFrom: {fieldRef: {fieldPath: metadata.namespace}}}
                          - {name: EVENT_QUEUE_DEPTH, value: "5000"}
                          - {name: CONT_WHEN_CACHE_NOT_READY, value: "false"}
                        resources: {requests: {cpu: 100m, memory: 50Mi}}
                        securityContext: {capabilities: {add: [NET_ADMIN, NET_RAW]}}
                        volumeMounts:
                          - {name: flannel-cfg, mountPath: /etc/kube-flannel}
                          - {name: run, mountPath: /run/flannel}
                          - {name: xtables-lock, mountPath: /run/xtables.lock}
          network-policies:
            Manifest: |
              # kube-network-policies, which enforces NetworkPolicies beside Flannel.
              apiVersion: v1
              kind: ServiceAccount
              metadata: {name: network-policies, namespace: kube-system}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRole
              metadata: {name: "infrakit:network-policies"}
              rules:
                - {apiGroups: [""], resources: [namespaces, pods], verbs: [list, watch]}
                - {apiGroups: [networking.k8s.io], resources: [networkpolicies], verbs: [list, watch]}
              ---
              apiVersion: rbac.authorization.k8s.io/v1
              kind: ClusterRoleBinding
              metadata: {name: "infrakit:network-policies"}
              roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: "infrakit:network-policies"}
              subjects: [{kind: ServiceAccount, name: network-policies, namespace: kube-system}]
              ---
              apiVersion: apps/v1
              kind: DaemonSet
              metadata: {name: network-policies, namespace: kube-system}
              spec:
                selector: {matchLabels: {app: network-policies}}
                updateStrategy: {rollingUpdate: {maxUnavailable: 10%}}
                template:
                  metadata: {labels: {app: network-policies}}
                  spec:
                    hostNetwork: true
                    nodeSelector: {kubernetes.io/os: linux}
                    priorityClassName: system-node-critical
                    serviceAccountName: network-policies
                    tolerations: [{operator: Exists}]
                    # Through NRI, the controller learns a pod's address before its containers start.
                    volumes:
                      - {name: nri, hostPath: {path: /var/run/nri, type: DirectoryOrCreate}}
                      - {name: netns, hostPath: {path: /var/run/netns, type: DirectoryOrCreate}}
                    containers:
                      - name: controller
                        image: registry.k8s.io/networking/kube-network-policies:v1.2.0
                        # By default, the metrics would be on port 9080 of every interface, without authentication.
                        args: [/bin/netpol, "--hostname-override=$(NODE_NAME)", --nfqueue-id=98, "--metrics-bind-address=127.0.0.1:0"]
                        env: [{name: NODE_NAME, valueFrom: {fieldRef: {fieldPath: spec.nodeName}}}]
                        resources: {requests: {cpu: 50m, memory: 50Mi}}
                        securityContext: {privileged: true}
                        volumeMounts:
                          - {name: nri, mountPath: /var/run/nri}
                          - {name: netns, mountPath: /var/run/netns, mountPropagation: HostToContainer}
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
        CloudProvider: aws
        Hardened: true
        Install:
          Runtime:
            Containerd: "2.3.4"
            Runc: "1.4.3"
        KubeClusterID: prod
        PodSubnet: "10.244.0.0/14"
        ServiceSubnet: "10.96.0.0/16"
        Version: "1.34.3"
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
          - "@depend('prod/services/ID')@"
      Subnets:
      - "@depend('prod/subnet-us-east-1a/ID')@"
      - "@depend('prod/subnet-us-east-1b/ID')@"
      - "@depend('prod/subnet-us-east-1c/ID')@"
      Tags:
        image-source: "resolve:newest:136693071363/debian-13-amd64-*"
        kubernetes.io/cluster/infrakit-prod: owned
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
    - Plugin: kubernetes/worker
      Properties:
        BootService:
          Architecture: arm64
          AuthorizedKeys:
          - ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA
        CloudProvider: aws
        Hardened: true
        Install:
          Runtime:
            Containerd: "2.3.4"
            Runc: "1.4.3"
        KubeClusterID: prod
        Version: "1.34.3"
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
          - "@depend('prod/services/ID')@"
      Spot:
        FallbackToOnDemand: false
      Subnets:
      - "@depend('prod/subnet-us-east-1a/ID')@"
      - "@depend('prod/subnet-us-east-1b/ID')@"
      - "@depend('prod/subnet-us-east-1c/ID')@"
      Tags:
        image-source: "resolve:newest:136693071363/debian-13-arm64-*"
        kubernetes.io/cluster/infrakit-prod: owned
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
  - BackendPort: 6443
  - BackendPort: 7701
  L4Plugin: "aws/@depend('prod/api/Properties/LoadBalancerName')@"
  Routes:
  - LoadBalancerPort: 6443
    LoadBalancerProtocol: tcp
    Port: 6443
    Protocol: tcp
  - LoadBalancerPort: 7701
    LoadBalancerProtocol: tcp
    Port: 7701
    Protocol: tcp
