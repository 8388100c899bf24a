//! Reads the quorum rule that a server reports, including its groups, weights and observers.

use keepright_types::ServerId;
use keepright_types::quorum::{Membership, ServerSet};
use keepright_wire::members::{Draft, Members};

/// Parses the member list in ZooKeeper's response to `conf`, or in `/zookeeper/config`.
pub(super) fn of_zookeeper(text: &str) -> Option<Members> {
    let lines = Vec::from_iter(text.lines().filter(|line| Draft::knows(line)));
    Members::parse(&lines.join("\n")).ok()
}

/// Parses the current membership in a response to `quor`.
pub(super) fn of_keepright(quor: &str) -> Option<Membership> {
    let values = |name: &'static str| quor.lines().filter_map(move |it| it.strip_prefix(name));
    let id = |text: &str| text.parse().ok().map(ServerId);
    let set = |name| {
        Some(ServerSet::from_iter(
            values(name).next()?.split(' ').filter_map(id),
        ))
    };
    let voter = |text: &str| {
        let (server, weight) = text.split_once(" with weight ")?;
        Some((id(server)?, weight.parse().ok()?))
    };
    let groups = values("Group: ").map(|group| group.split(", ").map(voter).collect());
    let groups: Vec<Vec<_>> = groups.collect::<Option<_>>()?;
    let membership = if groups.is_empty() {
        Membership::majority(set("Voters: ")?)
    } else {
        Membership::weighted(groups)
    };
    Some(membership.with_observers(set("Observers: ")?))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn both_products_report_the_same_rule() {
        let conf = "serverId=1\nmembership: \nserver.1=a:1:2\nserver.2=b:1:2\nserver.3=c:1:2\n\
                    server.4=d:1:2:observer\ngroup.1=1:2\ngroup.2=3\nweight.1=3\nversion=0";
        let quor = "Voters: 1 2 3\nGroup: 1 with weight 3, 2 with weight 1\n\
                    Group: 3 with weight 1\nObservers: 4\nNext voters: 1\n";
        assert_eq!(
            *of_zookeeper(conf).unwrap().membership(),
            of_keepright(quor).unwrap()
        );
        assert_eq!((of_zookeeper(""), of_keepright("")), (None, None));
    }
}
