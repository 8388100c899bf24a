//! The order of names in a listing.
//!
//! Most of the time that a listing of 100,000 names takes would go into comparing them: names that clients number begin alike, and lie
//! all over the memory. So the first bytes in which they differ are compared first, side by side.

/// Sorts things by their names.
pub(super) fn sort<'a, T: Copy>(all: &mut [T], name: impl Fn(T) -> &'a [u8]) {
    let [first, _, ..] = *all else { return };
    let common = all
        .iter()
        .fold(name(first), |common, one| match name(*one) {
            name if name.starts_with(common) => common,
            name => &common[..common.iter().zip(name).take_while(|(a, b)| a == b).count()],
        });
    let head = |one: T| {
        let mut head = [0; 8];
        let rest = &name(one)[common.len()..];
        head.iter_mut().zip(rest).for_each(|(to, byte)| *to = *byte);
        u64::from_be_bytes(head)
    };
    let mut heads: Vec<(u64, T)> = all.iter().map(|one| (head(*one), *one)).collect();
    // A stable sort is the faster one where long parts are in order.
    heads.sort_by(|a, b| a.0.cmp(&b.0).then_with(|| name(a.1).cmp(name(b.1))));
    all.iter_mut()
        .zip(heads)
        .for_each(|(place, (_, one))| *place = one);
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn names_are_in_order(names in prop::collection::vec("(lock-)?[ab0é]{0,12}", 0..50)) {
            let mut expected = names.clone();
            expected.sort();
            let mut names: Vec<&str> = names.iter().map(String::as_str).collect();
            sort(&mut names, str::as_bytes);
            prop_assert_eq!(names, expected);
        }
    }
}
