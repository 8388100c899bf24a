//! The program `check-server`: the models of the service, the replica and the disk, the simulator,
//! and the replay of journals.
//!
//! It is separate from `check`, so that checking Zab does not need a build of the server. The
//! commands that both programs have are in [`keepright_check`].

mod commands;
mod help;
pub mod replay;
mod suite;

use keepright_check::Program;
use keepright_server_models::disk;

/// The checker of the service and the storage.
pub static CHECK_SERVER: Program = Program {
    name: "check-server",
    models: || {
        let mut all = Vec::from_iter(keepright_server_models::service::entries());
        all.push(keepright_server_models::lease::entry());
        all.push(disk::entry());
        all
    },
    default_searches: suite::DEFAULT_SEARCHES,
    outline: suite::OUTLINE,
    extend: commands::extend,
    run: commands::run,
    model_of: commands::model_of,
};
