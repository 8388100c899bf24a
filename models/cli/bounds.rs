//! The bounds that the options of a command line ask for. The models share some of the options.
//!
//! What it must never do: let an option pass that has no effect on the model that it stands beside.

use super::AllBounds;
use crate::service::{self, bounds::Options};
use crate::unbounded;
use crate::zab::bounds::Bounds;
use display::unknown::unknown;
use protocols::{self, protocol::ProtocolInfo};

/// The bounds of the model of the service; those that it shares with the others come with theirs.
pub fn of_service(
    bounds: Option<Bounds>,
    options: Option<Options>,
) -> Result<Option<service::bounds::Bounds>, String> {
    if bounds.is_none() && options.is_none() {
        return Ok(None);
    }
    let bounds = bounds.unwrap_or(Bounds::new(3, 2, 1, 0));
    let shared = Bounds {
        servers: bounds.servers,
        crashes: bounds.crashes,
        snapshots: bounds.snapshots,
        unreduced: bounds.unreduced,
        ..Bounds::new(3, 2, 1, 0)
    };
    if bounds != shared {
        return Err(
            "of the bounds of Zab, the model service has --servers, --crashes, --snapshots and --unreduced; its own \
             stand below \"Of the model service\" in check run --help"
                .to_owned(),
        );
    }
    let options = options.unwrap_or_default();
    let scenario = service::script::find(&options.scenario).ok_or_else(|| {
        let known = service::script::ALL.iter().map(|s| s.name);
        unknown("scenario", &options.scenario, known)
    })?;
    Ok(Some(service::bounds::Bounds {
        servers: bounds.servers,
        crashes: bounds.crashes,
        snapshots: bounds.snapshots,
        unreduced: bounds.unreduced,
        operations: options.operations,
        elections: options.elections,
        reconnects: options.reconnects,
        expirations: options.expirations,
        sweeps: options.sweeps,
        ..service::bounds::Bounds::new(scenario)
    }))
}

/// The bounds of the model without budgets; those that it shares with the others come with theirs.
pub fn of_unbounded(given: AllBounds) -> Result<Option<unbounded::bounds::Bounds>, String> {
    let AllBounds {
        shared,
        service,
        alive,
        others,
    } = given;
    not_of_others(others.as_ref())?;
    let bounds = not_of_service(shared, service)?;
    if bounds.is_none() && alive.is_none() {
        return Ok(None);
    }
    let usual = Bounds::new(3, 2, 1, 0);
    let given = bounds.unwrap_or(usual);
    let bounds = alive.unwrap_or_default().of(given);
    if given != bounds.shared() {
        return Err(
            "the model unbounded has no budgets. Of the bounds of Zab it has --servers, --observers, --weights, --pending-saves and --unreduced; and \
             --snapshots 1, --disk-errors 1, --wipes 1 and --reconfigure 1=IDS, each of which may then happen any number of times"
                .to_owned(),
        );
    }
    given.validate()?;
    Ok(Some(bounds.validate()?))
}

/// An error if an option of the model without budgets was given.
pub fn not_of_unbounded(alive: Option<unbounded::bounds::Options>) -> Result<(), String> {
    match alive {
        None => Ok(()),
        Some(_) => Err(
            "--epochs, --max-in-flight, --overlap and --election are for the model unbounded alone"
                .to_owned(),
        ),
    }
}

/// The bounds, if no option of the model of the service is among them.
pub fn not_of_service(
    bounds: Option<Bounds>,
    options: Option<Options>,
) -> Result<Option<Bounds>, String> {
    match options {
        None => Ok(bounds),
        Some(_) => Err(
            "--scenario, --operations, --elections, --reconnects, --expirations and --sweeps are for the model service alone"
                .to_owned(),
        ),
    }
}

/// An error if an option of the other protocols was given.
pub fn not_of_others(others: Option<&protocols::bounds::Options>) -> Result<(), String> {
    match others {
        None => Ok(()),
        Some(_) => Err(
            "--proposers, --acceptors, --partitions, --timely and --claim are for the other protocols alone"
                .to_owned(),
        ),
    }
}

/// The bounds of a protocol that the command line asks for, if it asks for any.
pub fn of_protocol(
    card: &ProtocolInfo,
    shared: Option<Bounds>,
    options: Option<&protocols::bounds::Options>,
) -> Result<Option<protocols::bounds::Bounds>, String> {
    let usual = Bounds::new(3, 2, 1, 0);
    let options = options.cloned().unwrap_or_default();
    if shared.is_none() && options.sets_no_bounds() {
        return Ok(None);
    }
    let shared = shared.unwrap_or(usual);
    let Bounds {
        servers,
        writes,
        timeouts,
        crashes,
        ..
    } = shared;
    let known = Bounds {
        servers,
        writes,
        timeouts,
        crashes,
        ..usual
    };
    let (name, first) = (card.name, card.bounds[0]);
    if shared != known {
        return Err(format!(
            "the model {name} knows --timeouts, --crashes, --partitions, --timely, and {}",
            first.size_options()
        ));
    }
    let given = (options.proposers, options.acceptors);
    let who = match first.servers {
        0 if (servers, writes) != (usual.servers, usual.writes) => None,
        0 if first.acceptors == 1 && options.acceptors.is_some_and(|count| count > 1) => None,
        0 => Some(protocols::bounds::Bounds::roles(
            options.proposers.unwrap_or(first.proposers),
            options.acceptors.unwrap_or(first.acceptors),
        )),
        _ if given != (None, None) => None,
        _ => Some(protocols::bounds::Bounds::servers(servers).writes(writes)),
    };
    let who = who.ok_or_else(|| format!("the model {name} has {}", first.size_options()))?;
    Ok(Some(protocols::bounds::Bounds {
        timeouts,
        crashes,
        partitions: options.partitions,
        timely: options.timely,
        ..who
    }))
}
