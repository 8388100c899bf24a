//! Additions to the paper's protocol.
//!
//! The paper assumes a fixed membership and disks that never lose data. The extensions remove these
//! assumptions. The four phases call into them at a few places. While those assumptions hold and
//! all servers can reach each other, these calls do not change what the phases decide.
//!
//! | problem | modules |
//! | --- | --- |
//! | Two servers have different transactions with the same zxid. | [`lineage`], [`divergence`] |
//! | A voter has lost its disk, and with it its promises. | [`recovering`] |
//! | Servers are added or removed. | [`membership`], [`reconfiguration`] |
//! | The best candidate cannot reach a quorum, or must not lead. | [`links`] |

pub mod divergence;
pub mod lineage;
pub mod links;
pub mod membership;
pub mod reconfiguration;
pub mod recovering;
