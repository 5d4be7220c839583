//! The networks and volumes of EC2.

use async_trait::async_trait;
use kit::operations::CALL_TIMEOUT;
use serde_json::{Value, json};
use spi::Error;
use tokio::time::Instant;
use types::RunStatus;
use types::tags::{LOGICAL_ID, Tags};

use super::definition::{Definition, Resource, Service, Step, Uniqueness};
use crate::account::Account;
use crate::errors::Failure;
use crate::instances::VOLUME_NAME_TAG;
use crate::tags;
use crate::wire::{items, text};

pub(super) static TYPES: &[Definition] = &[
    Definition {
        subtype: "ec2-vpc",
        create: "ec2:CreateVpc",
        uniqueness: Uniqueness::None,
        steps: &[Step {
            property: "ModifyVpcAttributeInputs",
            operation: "ec2:ModifyVpcAttribute",
            target: "VpcId",
        }],
        holds_data: false,
        service: &Ec2Type {
            name: "vpc",
            id: ("VpcId", "vpc-"),
            list: ("ec2:DescribeVpcs", "VpcSet"),
            delete: "ec2:DeleteVpc",
        },
    },
    Definition {
        subtype: "ec2-subnet",
        create: "ec2:CreateSubnet",
        uniqueness: Uniqueness::Range("InvalidSubnet.Conflict"),
        steps: &[Step {
            property: "RouteTableAssociation",
            operation: "ec2:AssociateRouteTable",
            target: "SubnetId",
        }],
        holds_data: false,
        service: &Ec2Type {
            name: "subnet",
            id: ("SubnetId", "subnet-"),
            list: ("ec2:DescribeSubnets", "SubnetSet"),
            delete: "ec2:DeleteSubnet",
        },
    },
    Definition {
        subtype: "ec2-internetgateway",
        create: "ec2:CreateInternetGateway",
        uniqueness: Uniqueness::None,
        steps: &[Step {
            property: "AttachInternetGatewayInput",
            operation: "ec2:AttachInternetGateway",
            target: "InternetGatewayId",
        }],
        holds_data: false,
        service: &Ec2Type {
            name: "internet-gateway",
            id: ("InternetGatewayId", "igw-"),
            list: ("ec2:DescribeInternetGateways", "InternetGatewaySet"),
            delete: "ec2:DeleteInternetGateway",
        },
    },
    Definition {
        subtype: "ec2-routetable",
        create: "ec2:CreateRouteTable",
        uniqueness: Uniqueness::Token,
        steps: &[
            Step { property: "CreateRouteInputs", operation: "ec2:CreateRoute", target: "RouteTableId" },
            Step {
                property: "AssociateRouteTableInputs",
                operation: "ec2:AssociateRouteTable",
                target: "RouteTableId",
            },
        ],
        holds_data: false,
        service: &Ec2Type {
            name: "route-table",
            id: ("RouteTableId", "rtb-"),
            list: ("ec2:DescribeRouteTables", "RouteTableSet"),
            delete: "ec2:DeleteRouteTable",
        },
    },
    Definition {
        subtype: "ec2-securitygroup",
        create: "ec2:CreateSecurityGroup",
        uniqueness: Uniqueness::Name("GroupName", "InvalidGroup.Duplicate"),
        steps: &[
            Step {
                property: "AuthorizeSecurityGroupIngressInput",
                operation: "ec2:AuthorizeSecurityGroupIngress",
                target: "GroupId",
            },
            Step {
                property: "AuthorizeSecurityGroupEgressInput",
                operation: "ec2:AuthorizeSecurityGroupEgress",
                target: "GroupId",
            },
        ],
        holds_data: false,
        service: &Ec2Type {
            name: "security-group",
            id: ("GroupId", "sg-"),
            list: ("ec2:DescribeSecurityGroups", "SecurityGroupInfo"),
            delete: "ec2:DeleteSecurityGroup",
        },
    },
    Definition {
        subtype: "ec2-volume",
        create: "ec2:CreateVolume",
        uniqueness: Uniqueness::Token,
        steps: &[],
        holds_data: true,
        service: &Ec2Type {
            name: "volume",
            id: ("VolumeId", "vol-"),
            list: ("ec2:DescribeVolumes", "VolumeSet"),
            delete: "ec2:DeleteVolume",
        },
    },
];

struct Ec2Type {
    /// Its name in `TagSpecifications`.
    name: &'static str,
    /// The field with its ID, and the prefix of that ID.
    id: (&'static str, &'static str),
    /// The operation that lists it, and the list in the response.
    list: (&'static str, &'static str),
    delete: &'static str,
}

impl Ec2Type {
    /// The requests that must precede the deletion of a gateway or a route table.
    async fn detachments(&self, account: &Account, id: &str) -> Result<Vec<(&'static str, Value)>, Failure> {
        if !["internet-gateway", "route-table"].contains(&self.name) {
            return Ok(Vec::new());
        }
        let response = account.api.call(self.list.0, json!({format!("{}s", self.id.0): [id]})).await?;
        let found = &response[self.list.1][0];
        let detach = |it: &Value| {
            ("ec2:DetachInternetGateway", json!({"InternetGatewayId": id, "VpcId": it["VpcId"]}))
        };
        let disassociate = |it: &Value| {
            ("ec2:DisassociateRouteTable", json!({"AssociationId": it["RouteTableAssociationId"]}))
        };
        Ok(items(&found["AttachmentSet"])
            .iter()
            .map(detach)
            .chain(items(&found["AssociationSet"]).iter().map(disassociate))
            .collect())
    }
}

#[async_trait]
impl Service for Ec2Type {
    fn complete(&self, input: &mut Value, tags: &Tags) {
        let mut tags = tags.clone();
        // An attachment then names a volume by its logical ID.
        if let Some(id) = tags.get(LOGICAL_ID).filter(|_| self.name == "volume").cloned() {
            tags.entry(VOLUME_NAME_TAG.to_owned()).or_insert(id);
        }
        tags::specify(input, self.name, &tags);
    }

    fn created_id<'a>(&self, response: &'a Value) -> Option<&'a str> {
        let inner = response.as_object().into_iter().flat_map(|it| it.values());
        Some([response].into_iter().chain(inner).find_map(|it| it[self.id.0].as_str()).unwrap_or_default())
    }

    async fn list(&self, account: &Account) -> Result<Vec<Resource>, Error> {
        let input = json!({"Filters": tags::filters(&account.namespace), "MaxResults": 100});
        let all = account.api.pages(self.list.0, input, self.list.1, ("NextToken", "NextToken")).await?;
        let resource = |it: Value| {
            let status = match text(it.get("State").unwrap_or(&it["Status"])) {
                "deleting" | "deleted" => return None,
                "pending" | "creating" => RunStatus::Starting,
                "error" | "failed" => RunStatus::Failed,
                _ => RunStatus::Running,
            };
            Some(Resource {
                id: it[self.id.0].as_str()?.to_owned(),
                tags: tags::read(&it["TagSet"]),
                properties: it,
                status,
            })
        };
        Ok(all.into_iter().filter_map(resource).collect())
    }

    async fn tags_of(&self, account: &Account, id: &str) -> Result<Tags, Failure> {
        let response = account.api.call(self.list.0, json!({format!("{}s", self.id.0): [id]})).await?;
        let found = items(&response[self.list.1]).iter().find(|it| it[self.id.0] == id);
        found.map(|it| tags::read(&it["TagSet"])).ok_or_else(|| Failure::unlisted(id))
    }

    async fn tag(&self, account: &Account, id: &str, tags: &Tags) -> Result<(), Failure> {
        // `CreateTags` accepts the ID of any resource.
        if !id.starts_with(self.id.1) {
            return Err(Error::not_found(format!("`{id}` is not the ID of a {}", self.name)).into());
        }
        let input = json!({"Resources": [id], "Tags": tags::list(tags)});
        account.call_on_new("ec2:CreateTags", &input, Instant::now() + CALL_TIMEOUT).await.map(drop)
    }

    async fn delete(&self, account: &Account, id: &str) -> Result<(), Failure> {
        for (operation, input) in self.detachments(account, id).await? {
            account.api.call(operation, input).await?;
        }
        account.api.call(self.delete, json!({self.id.0: id})).await.map(drop)
    }
}
