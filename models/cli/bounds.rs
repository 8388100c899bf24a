//! Converts command-line options to the bounds of each model.
//!
//! The models share some options. An option that has no effect on the selected model is an error.

use super::AllBounds;
use crate::error::{Error, Result};
use models::service::{self, bounds::Options};
use models::unbounded;
use models::zab::bounds::Bounds;
use protocols::{self, protocol::ProtocolInfo};

/// Returns the bounds of the service model, or `None` if no bound was given.
pub fn of_service(
    bounds: Option<Bounds>,
    options: Option<Options>,
) -> Result<Option<service::bounds::Bounds>> {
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
        return Err(Error::usage(
            "the service model accepts only --servers, --crashes, --snapshots and --unreduced of the Zab bounds; \
 for its own bounds, see check run --help",
        ));
    }
    let options = options.unwrap_or_default();
    let scenario = service::script::find(&options.scenario).ok_or_else(|| {
        let known = service::script::ALL.iter().map(|s| s.name);
        Error::unknown("scenario", &options.scenario, known)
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

/// Returns the bounds of the unbounded model, or `None` if no bound was given.
pub fn of_unbounded(given: AllBounds) -> Result<Option<unbounded::bounds::Bounds>> {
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
    let defaults = Bounds::new(3, 2, 1, 0);
    let given = bounds.unwrap_or(defaults);
    let bounds = alive.unwrap_or_default().of(given);
    if given != bounds.shared() {
        return Err(Error::usage(
            "the unbounded model has no budgets. It accepts --servers, --observers, --weights, --pending-saves and \
 --unreduced. With --snapshots 1, --disk-errors 1, --wipes 1 or --reconfigure 1=IDS, that event can \
 happen any number of times",
        ));
    }
    given.validate()?;
    Ok(Some(bounds.validate()?))
}

/// Fails if an option of the unbounded model was given.
pub fn not_of_unbounded(alive: Option<unbounded::bounds::Options>) -> Result<()> {
    match alive {
        None => Ok(()),
        Some(_) => Err(Error::usage(
            "--epochs, --max-in-flight, --overlap and --election apply only to the unbounded model",
        )),
    }
}

/// Returns `bounds`, or fails if an option of the service model was given.
pub fn not_of_service(bounds: Option<Bounds>, options: Option<Options>) -> Result<Option<Bounds>> {
    match options {
        None => Ok(bounds),
        Some(_) => Err(Error::usage(
            "--scenario, --operations, --elections, --reconnects, --expirations and --sweeps apply only to the service model",
        )),
    }
}

/// Fails if an option of the other protocols was given.
pub fn not_of_others(others: Option<&protocols::bounds::Options>) -> Result<()> {
    match others {
        None => Ok(()),
        Some(_) => Err(Error::usage(
            "--proposers, --acceptors, --partitions, --timely and --claim apply only to the other protocols",
        )),
    }
}

/// Returns the bounds of one of the other protocols, or `None` if no bound was given.
pub fn of_protocol(
    info: &ProtocolInfo,
    shared: Option<Bounds>,
    options: Option<&protocols::bounds::Options>,
) -> Result<Option<protocols::bounds::Bounds>> {
    let defaults = Bounds::new(3, 2, 1, 0);
    let options = options.cloned().unwrap_or_default();
    if shared.is_none() && options.sets_no_bounds() {
        return Ok(None);
    }
    let shared = shared.unwrap_or(defaults);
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
        ..defaults
    };
    let (name, first) = (info.name, info.bounds[0]);
    if shared != known {
        return Err(Error::usage(format!(
            "the model {name} accepts only --timeouts, --crashes, --partitions, --timely, and {}",
            first.size_options()
        )));
    }
    let given = (options.proposers, options.acceptors);
    let size = match first.servers {
        0 if (servers, writes) != (defaults.servers, defaults.writes) => None,
        0 if first.acceptors == 1 && options.acceptors.is_some_and(|count| count > 1) => None,
        0 => Some(protocols::bounds::Bounds::roles(
            options.proposers.unwrap_or(first.proposers),
            options.acceptors.unwrap_or(first.acceptors),
        )),
        _ if given != (None, None) => None,
        _ => Some(protocols::bounds::Bounds::servers(servers).writes(writes)),
    };
    let size =
        size.ok_or_else(|| Error::usage(format!("the model {name} has {}", first.size_options())))?;
    Ok(Some(protocols::bounds::Bounds {
        timeouts,
        crashes,
        partitions: options.partitions,
        timely: options.timely,
        ..size
    }))
}
