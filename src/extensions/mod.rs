//! Additions to the paper's protocol.
//!
//! The paper assumes a fixed membership and disks that never lose data. The extensions remove these
//! assumptions. All four phases call into them. Once an ensemble has started, these calls do not
//! change what the phases decide as long as those assumptions hold and all disks and links work.
//!
//! | problem | modules |
//! | --- | --- |
//! | Two servers have different transactions with the same zxid. | [`divergence`] |
//! | A voter has lost its disk, and with it its promises. | [`recovering`] |
//! | Parts of a history are unreadable. | [`repair`] |
//! | A replaced server returns with its old disk. | [`disk_identity`] |
//! | Empty servers could start a second ensemble. | [`bootstrap`] |
//! | Servers are added or removed. | [`reconfiguration`], [`readiness`] |
//! | An operator edits the member list in the files. | [`configuration_files`], [`startup`] |
//! | A server has missed a change of the membership. | [`consultation`] |
//! | Only some servers can reach each other. | [`links`] |
//! | Another server would be a better leader. | [`leader_transfer`] |
//! | A leader fails for an unknown reason. | [`leader_backoff`] |
//! | Synchronization takes longer than initLimit. | [`state_transfer`] |
//! | A read must see every committed transaction. | [`read_index`] |

pub mod bootstrap;
pub mod configuration_files;
pub mod consultation;
pub mod disk_identity;
pub mod divergence;
pub mod leader_backoff;
pub mod leader_transfer;
pub mod links;
pub mod read_index;
pub mod readiness;
pub mod reconfiguration;
pub mod recovering;
pub mod repair;
pub mod startup;
pub mod state_transfer;
