//! Gives declared machines to members, and takes them back.

use cloud::json::text;
use cloud::tags::pack;
use cloud::{Created, Machine, Order, Phase, Power, Progress, Properties, Provider, async_trait, refused};
use futures_util::future::join_all;
use images::netboot::{self, Netboot};
use images::{Boot, Images};
use schemars::JsonSchema;
use serde::Deserialize;
use serde_json::{Value, json};
use spi::{Class, Error, Shortage};
use types::Opaque;
use types::tags::{self, Tags};

use crate::bmc::Bmc;
use crate::claims::{Claim, Claims, PowerRequest};

const MAX_TAGS: usize = 16 << 10;
const MAX_USER_DATA: usize = 1 << 20;
/// How many free machines a call tries while their BMCs do not answer.
const ATTEMPTS: usize = 2;

/// Which machine each member gets, and what it boots.
#[derive(Deserialize, JsonSchema)]
pub(crate) struct MachineProperties {
    /// The kernel and initrd that the machine boots from the network.
    boot: Boot,
    /// Uses only machines that have this `pool` in the `machines` file. By default, uses only machines without a `pool`.
    #[serde(default)]
    pool: String,
    /// User data, which is joined with the flavor plugin's boot data.
    #[serde(default)]
    user_data: String,
    /// Set this if the image stores its configuration on a disk. By default, a member that has boot data is reported as failed when it
    /// reboots by itself, because it does not get that data again.
    #[serde(default)]
    survives_reboot: bool,
}

impl Properties for MachineProperties {
    const KIND: &'static str = "redfish";

    fn check(&self) -> Result<(), Error> {
        self.boot.check(Self::KIND)
    }
}

pub(crate) struct Machines {
    pub(crate) bmcs: Vec<Bmc>,
    pub(crate) claims: Claims,
    pub(crate) images: Images,
    pub(crate) netboot: Netboot,
}

fn token(tags: &Tags) -> &str {
    tags.get(tags::INTENT).map_or("", String::as_str)
}

impl Machines {
    fn bmc(&self, name: &str) -> Result<&Bmc, Error> {
        let missing = || {
            Error::internal(format!(
                "the machine `{name}` is in use by a group, but is not declared; add it to the `machines` file again"
            ))
        };
        self.bmcs.iter().find(|it| it.machine.name == name).ok_or_else(missing)
    }

    /// The machines that an order may have. A logical ID that is the name or address of a machine selects that machine.
    fn candidates(&self, order: &Order, pool: &str) -> Result<Vec<&Bmc>, Error> {
        let is_named = |it: &&Bmc| {
            order.logical_id().is_some_and(|id| id == it.machine.name || id == it.machine.address)
        };
        if let Some(named) = self.bmcs.iter().find(is_named) {
            let what = format!(
                "the machine `{}` is declared with the pool `{}`",
                named.machine.name, named.machine.pool
            );
            return if named.machine.pool == pool {
                Ok(vec![named])
            } else {
                Err(refused(
                    "pool",
                    what,
                    "set this field to that pool, or use another machine as the logical ID",
                ))
            };
        }
        if let Some(address) = order.address() {
            return Err(refused(
                "LogicalIDs",
                format!("no machine is declared with the address {address}"),
                "add it to the `machines` file",
            ));
        }
        let all: Vec<&Bmc> = self.bmcs.iter().filter(|it| it.machine.pool == pool).collect();
        if all.is_empty() {
            Err(refused(
                "pool",
                format!("no machine is declared with the pool `{pool}`"),
                "see the `machines` file",
            ))
        } else {
            Ok(all)
        }
    }

    fn machine(&self, name: &str, claim: Claim, system: Result<Value, Error>) -> Result<Machine, Error> {
        let phase = match system.as_ref().map(|it| text(&it["PowerState"])).as_deref() {
            Err(error) => Phase::Unknown(error.message.clone()),
            Ok(_) if !claim.is_reset => Phase::Starting,
            Ok("On") if claim.needs_boot_data && self.netboot.has_rebooted(token(&claim.tags))? => Phase::Failed(
                "the machine rebooted by itself, and runs without its boot data; set Healing.Start to boot such members again".into(),
            ),
            // A machine that has power but has not fetched its boot data does not run the member's image.
            Ok("On") if self.netboot.fetched(token(&claim.tags))? => Phase::Running,
            Ok("On" | "PoweringOn") => Phase::Starting,
            Ok("PoweringOff") => Phase::Stopping,
            Ok("Off") if self.is_powering_on(&claim)? => Phase::Starting,
            Ok("Off") => Phase::Stopped,
            Ok(other) => Phase::Unknown(other.into()),
        };
        let (declared, system) = (self.bmc(name).ok().map(|it| &it.machine), system.unwrap_or_default());
        Ok(Machine {
            id: name.into(),
            tags: claim.tags,
            phase,
            addresses: declared.iter().map(|it| it.address.clone()).collect(),
            zone: declared.map(|it| it.zone.clone()).unwrap_or_default(),
            details: json!({"Model": system["Model"], "PowerState": system["PowerState"], "Health": system["Status"]["Health"]}),
            raw: system,
        })
    }

    /// Whether a machine that is off may be about to come up. It is also off in the middle of a restart.
    fn is_powering_on(&self, claim: &Claim) -> Result<bool, Error> {
        Ok(claim.requested.is_some_and(|it| it.is_on && it.may_be_pending())
            && !self.netboot.fetched(token(&claim.tags))?)
    }

    fn claim(&self, name: &str) -> Option<Claim> {
        self.claims.read(|all| all.get(name).cloned())
    }

    /// Changes the machine's claim, unless the machine has another tenant by now. `editor` returns whether the claim stays.
    fn edit(&self, name: &str, tenant: &str, editor: impl FnOnce(&mut Claim) -> bool) -> Result<(), Error> {
        self.claims.change(|all| {
            if all.get_mut(name).filter(|it| token(&it.tags) == tenant).is_some_and(|it| !editor(it)) {
                all.remove(name);
            }
        })
    }

    /// Powers a machine that is off on, with the member's image.
    async fn boot(&self, order: &Order, machine: &Machine) -> Result<(), Error> {
        let (bmc, properties) = (self.bmc(&machine.id)?, order.properties::<MachineProperties>()?);
        let user_data =
            &order.user_data("user_data", &properties.user_data, MAX_USER_DATA)?.unwrap_or_default();
        let macs = std::slice::from_ref(&bmc.machine.mac);
        self.netboot
            .register(netboot::Machine {
                key: &order.token,
                hostname: &machine.id,
                macs,
                boot: &properties.boot,
                user_data,
            })
            .await?;
        bmc.set_network_boot(&machine.raw).await?;
        self.edit(&machine.id, &order.token, |claim| {
            claim.is_reset = true;
            claim.needs_boot_data = !user_data.is_empty() && !properties.survives_reboot;
            true
        })?;
        self.power_on(machine, "On").await
    }

    fn record_request(&self, machine: &Machine, request: Option<PowerRequest>) -> Result<(), Error> {
        self.edit(&machine.id, token(&machine.tags), |claim| {
            claim.requested = request;
            true
        })
    }

    fn pending_request(&self, machine: &Machine) -> Option<PowerRequest> {
        self.claim(&machine.id)?.requested.filter(PowerRequest::may_be_pending)
    }

    /// Starts or restarts a machine. The request is recorded first, because it can take effect although its reply is lost.
    async fn power_on(&self, machine: &Machine, reset_type: &str) -> Result<(), Error> {
        let (bmc, before) = (self.bmc(&machine.id)?, self.pending_request(machine));
        self.record_request(machine, Some(PowerRequest::now(true)))?;
        let result = bmc.reset(&machine.raw, reset_type).await;
        // The request may have been slow, and the BMC's own delay begins only now.
        let is_refused = result.as_ref().is_err_and(|it| it.class.is_refusal());
        self.record_request(machine, if is_refused { before } else { Some(PowerRequest::now(true)) })?;
        result
    }

    /// A pending request is not repeated, because a BMC may then start its delay again.
    async fn force_off(&self, machine: &Machine) -> Result<(), Error> {
        if self.pending_request(machine).is_some_and(|it| !it.is_on) {
            return Ok(());
        }
        self.bmc(&machine.id)?.reset(&machine.raw, "ForceOff").await?;
        self.record_request(machine, Some(PowerRequest::now(false)))
    }
}

#[async_trait]
impl Provider for Machines {
    fn check(&self, order: &Order) -> Result<(), Error> {
        let properties: MachineProperties = order.properties()?;
        pack(&order.tags, MAX_TAGS)?;
        order.user_data("user_data", &properties.user_data, MAX_USER_DATA)?;
        self.candidates(order, &properties.pool).map(drop)
    }

    async fn check_sources(&self, order: &Order) -> Result<(), Error> {
        self.netboot.check(&order.properties::<MachineProperties>()?.boot).await
    }

    async fn create(&self, order: &Order) -> Result<Created, Error> {
        let mut candidates = self.candidates(order, &order.properties::<MachineProperties>()?.pool)?;
        // Starting at a place that depends on the token keeps a few dead BMCs from blocking every member.
        let start = order.pick(candidates.len());
        candidates.rotate_left(start);
        let mut failure = Error::exhausted(
            Shortage::Capacity,
            None,
            "every matching machine is already in use; add a machine to the `machines` file, or reduce the group's size",
        );
        for _ in 0..ATTEMPTS {
            let taken = self.claims.change(|all| {
                if all.values().any(|it| token(&it.tags) == order.token) {
                    return Err(Error::new(
                        Class::Conflict,
                        "an earlier attempt of this request has already claimed a machine",
                    ));
                }
                let free = candidates
                    .iter()
                    .position(|it| !all.contains_key(&it.machine.name))
                    .map(|at| candidates.remove(at));
                all.extend(free.map(|it| {
                    (it.machine.name.clone(), Claim { tags: order.tags.clone(), ..Claim::default() })
                }));
                Ok(free)
            });
            let Some(bmc) = taken?? else { break };
            match bmc.probe().await {
                Ok(()) => return Ok(Created::with_steps(bmc.machine.name.clone())),
                Err(error) => failure = error,
            }
            self.edit(&bmc.machine.name, &order.token, |claim| claim.is_reset)?;
        }
        Err(failure)
    }

    /// The driver needs only the ID and the tags, so a slow BMC is not asked.
    async fn find(&self, order: &Order) -> Result<Option<Machine>, Error> {
        let found = self.claims.read(Clone::clone).into_iter().find(|it| token(&it.1.tags) == order.token);
        found.map(|(name, claim)| self.machine(&name, claim, Ok(Value::Null))).transpose()
    }

    async fn advance(&self, order: &Order, _: &str, machine: Option<&Machine>) -> Result<Progress, Error> {
        let Some(machine) = machine else { return Ok(Progress::Done) };
        match self.claim(&machine.id).is_some_and(|it| it.is_reset) && machine.raw["PowerState"] != "Off" {
            true => Ok(Progress::Done),
            false if machine.raw["PowerState"] != "Off" => Progress::after(self.force_off(machine).await),
            false => Progress::after_last(self.boot(order, machine).await),
        }
    }

    /// Free machines are asked too, so that `infrakit doctor` checks the credentials before there is a member, and
    /// so that slow BMCs are known before a creation.
    async fn list(&self) -> Result<Vec<Machine>, Error> {
        let claims = self.claims.read(Clone::clone);
        let systems = join_all(self.bmcs.iter().map(Bmc::system)).await;
        if let Some(Err(error)) = systems.first().filter(|_| systems.iter().all(Result::is_err)) {
            return Err(error.clone());
        }
        let system = |name: &str| {
            self.bmcs.iter().position(|it| it.machine.name == name).map(|at| systems[at].clone())
        };
        claims
            .into_iter()
            .map(|(name, claim)| {
                self.machine(
                    &name,
                    claim,
                    system(&name).unwrap_or_else(|| self.bmc(&name).map(|_| Value::Null)),
                )
            })
            .collect()
    }

    async fn get(&self, id: &str) -> Result<Option<Machine>, Error> {
        // The claim is read before and after, so that the power state is of this tenant's time.
        let Some(before) = self.claim(id) else { return Ok(None) };
        let system = self.bmc(id)?.system().await?;
        self.claim(id)
            .filter(|it| token(&it.tags) == token(&before.tags))
            .map(|_| self.machine(id, before, Ok(system)))
            .transpose()
    }

    async fn label(&self, machine: &Machine, added: &Tags) -> Result<(), Error> {
        pack(&machine.tags_with(added), MAX_TAGS)?;
        self.edit(&machine.id, token(&machine.tags), |claim| {
            claim.tags.extend(added.clone());
            true
        })
    }

    async fn delete(&self, machine: &Machine) -> Result<Progress, Error> {
        let bmc = self.bmc(&machine.id)?;
        let Some(claim) = self.claim(&machine.id) else { return Ok(Progress::Done) };
        // Before the reset, the member's image has not been started, and the BMC may be refusing all changes of power.
        if claim.is_reset && machine.raw["PowerState"] != "Off" {
            return self.force_off(machine).await.map(|()| Progress::Pending);
        }
        // If the machine were released now, it would come up without a member.
        if self.is_powering_on(&claim)? {
            return Ok(Progress::Pending);
        }
        bmc.clear_network_boot(&machine.raw).await?;
        self.netboot.forget(token(&machine.tags))?;
        self.edit(&machine.id, token(&machine.tags), |_| false).map(|()| Progress::Done)
    }

    async fn power(&self, machine: &Machine, change: Power) -> Result<(), Error> {
        // A member that has lost its boot data is started although it has power.
        let start = if machine.raw["PowerState"] == "On" { "ForceRestart" } else { "On" };
        let restart = if machine.raw["PowerState"] == "Off" { "On" } else { "ForceRestart" };
        let reset_type = change.named(start, "GracefulShutdown", restart);
        if change == Power::Stop {
            self.bmc(&machine.id)?.reset(&machine.raw, reset_type).await?;
            self.record_request(machine, None)
        } else {
            // The previous boot may have used up the override.
            self.bmc(&machine.id)?.set_network_boot(&machine.raw).await?;
            self.netboot.restarting(token(&machine.tags), self.power_on(machine, reset_type)).await
        }
    }

    async fn resolve(&self, properties: &Opaque) -> Result<Opaque, Error> {
        self.images.pin(properties).await
    }
}
