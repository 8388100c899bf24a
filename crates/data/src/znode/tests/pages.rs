//! Tests that splitting and merging pages is invisible to callers and uses bounded memory.

use super::*;
use crate::znode::packed::MAX_INLINE_BYTES;

/// An operation on a child: create or set it with data of a given length, set its ACL, or delete
/// it.
#[derive(Clone, Copy, Debug)]
enum Step {
    Write(usize),
    Permit(bool),
    Delete,
}

fn steps() -> impl Strategy<Value = Vec<(u32, Step)>> {
    let length = prop_oneof![8 => 0..300usize, 1 => MAX_INLINE_BYTES - 100..MAX_INLINE_BYTES + 100];
    let step = prop_oneof![
        6 => length.prop_map(Step::Write),
        1 => any::<bool>().prop_map(Step::Permit),
        3 => Just(Step::Delete),
    ];
    prop::collection::vec((0..120u32, step), 0..400)
}

/// Returns a path: a sequential name, a random name, a name with a long prefix, or a child of one.
fn child(number: u32) -> String {
    match number % 4 {
        0 => format!("/lock-{number:010}"),
        1 => format!("/_c_{:x}", number.wrapping_mul(0x9e37_79b9)),
        2 => format!("/{}{number}", "é".repeat(20)),
        _ => format!("{}/{number}", child(number / 8 * 4)),
    }
}

/// Returns the transaction for a step, which may be invalid for this tree.
fn txn_of(tree: &Tree, (number, step): (u32, Step)) -> Txn {
    let path = child(number);
    let body = match step {
        Step::Write(length) if tree.contains(&path) => TxnBody::SetData {
            path,
            data: vec![number as u8; length].into(),
            version: 1,
        },
        Step::Write(length) => create_body(&path, vec![7; length], Lifetime::Persistent, -1),
        Step::Permit(open) => TxnBody::SetAcl {
            path,
            acl: [acl::read_unsafe, acl::open_unsafe][usize::from(open)](),
            version: 1,
        },
        Step::Delete => delete_body(&path),
    };
    txn(7, 1000, body)
}

fn hash(of: impl std::hash::Hash) -> u64 {
    foldhash::fast::FixedState::default().hash_one(of)
}

/// Returns the memory address of a packed znode.
fn position(tree: &Tree, path: &str) -> *const u8 {
    tree.nodes.get(path).unwrap().bytes.as_ptr()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn paged_children_match_the_naive_implementation(steps in steps()) {
        let mut tree = Tree::default();
        let mut naive = Naive::new();
        for (round, some) in (0..).zip(steps.chunks(40)) {
            let before = (tree.clone(), naive.clone());
            for (counter, step) in (round * 40 + 1..).zip(some) {
                let txn = txn_of(&tree, *step);
                let expected = naive.apply(zxid(counter), &txn, &txn.body, &mut Vec::new());
                prop_assert_eq!(tree.apply(zxid(counter), &txn).outcome.map(drop), expected);
            }
            assert_same(&tree, &naive);
            assert_same(&before.0, &before.1);
            prop_assert_eq!(tree.descendants("/"), Some(naive.znodes.len() - 1));
            let is_same = naive.znodes == before.1.znodes;
            prop_assert_eq!(tree.nodes == before.0.nodes, is_same);
            prop_assert_eq!(hash(&tree.nodes) == hash(&before.0.nodes), is_same);
        }
    }

    /// A tree from the builder has different page boundaries.
    #[test]
    fn a_tree_is_the_same_from_any_parts_in_any_order(
        steps in steps(),
        swaps in prop::collection::vec(any::<[prop::sample::Index; 2]>(), 0..4),
        part in 1..100usize,
    ) {
        let mut tree = Tree::default();
        for (counter, step) in (1..).zip(steps) {
            tree.apply(zxid(counter), &txn_of(&tree, step));
        }
        let mut all: Vec<(String, Node<'_>)> = tree.walk().collect();
        for swap in swaps {
            let [one, other] = swap.map(|position| position.index(all.len()));
            all.swap(one, other);
        }
        let build = |all: &[(String, Node<'_>)]| {
            let parts = all.chunks(part).rev().map(|some| {
                let mut part = TreeBuilder::new(Zxid::ZERO);
                some.iter().for_each(|(path, node)| part.node(path, *node).unwrap());
                part
            });
            let mut builder = TreeBuilder::new(tree.last_zxid());
            builder.add(parts.collect());
            builder.finish()
        };
        let built = build(&all).unwrap();
        prop_assert_eq!((&built, hash(&built)), (&tree, hash(&tree)));
        let twice = part % all.len();
        all.insert(twice, all[twice].clone());
        prop_assert_eq!(build(&all), Err(BuildError::Twice(all[twice].0.clone())));
    }
}

#[test]
fn acl_and_long_data_are_compared_and_hashed() {
    let tree = |acl: &AclList, byte: u8| {
        let mut tree = Tree::default();
        // The packed bytes include the digest, but the digest excludes znodes below `/zookeeper`.
        let data = vec![byte; MAX_INLINE_BYTES + 1];
        let data = data.as_slice().into();
        tree.insert(
            "/zookeeper/a",
            &Node {
                data,
                acl,
                ..Node::initial()
            },
        );
        tree.nodes
    };
    let open = acl::open_unsafe();
    let read = acl::read_unsafe();
    let one = tree(&open, 1);
    let others = [(&open, 1), (&read, 1), (&open, 2)].map(|(acl, byte)| tree(acl, byte));
    let alike = others.map(|other| [other == one, hash(&other) == hash(&one)]);
    assert_eq!(alike, [[true; 2], [false; 2], [false; 2]]);
}

#[test]
fn large_znodes_are_not_copied_when_a_neighbour_changes() {
    let long_name = format!("/d{}", "d".repeat(2 * MAX_INLINE_BYTES));
    let mut tree = Tree::default();
    let body = create_body(
        "/b",
        vec![7; MAX_INLINE_BYTES + 1],
        Lifetime::Persistent,
        -1,
    );
    tree.apply(zxid(1), &txn(7, 0, body));
    create(&mut tree, 2, &long_name);
    let before = tree.clone();
    for path in ["/a", "/c", "/e"] {
        create(&mut tree, 3, path);
        tree.replace_data(path, b"other data");
        tree.apply(zxid(4), &txn(7, 0, delete_body(path)));
    }
    for path in ["/b", &long_name] {
        assert_eq!(position(&tree, path), position(&before, path));
    }
}

/// This holds for any creation order, and after most znodes are deleted.
#[test]
fn pages_are_not_left_nearly_empty() {
    const COUNT: u32 = 1 << 14;
    let orders: [fn(u32) -> u32; 3] = [
        |number| number,
        |number| COUNT - 1 - number,
        |number| number.wrapping_mul(0x9e37_79b9) % COUNT,
    ];
    for order in orders {
        let mut tree = Tree::default();
        let all = || (0..COUNT).map(order);
        let path = |number| format!("/{number:010}");
        let grown = allocation_counter::measure(|| {
            all().for_each(|number| _ = create(&mut tree, 1, &path(number)));
        });
        let thinned = allocation_counter::measure(|| {
            for number in all().filter(|number| number % 32 != 0) {
                tree.apply(zxid(2), &txn(7, 0, delete_body(&path(number))));
            }
        });
        let full = grown.bytes_current;
        let count = i64::from(COUNT);
        let each = [full / count, (full + thinned.bytes_current) / (count / 32)];
        assert!(each[0] < 48 && each[1] < 57, "{each:?}");
    }
}
