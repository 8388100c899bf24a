//! Tests of the parser and of the assumptions that the interpreter makes. They need no solver.

use crate::proof::syntax::{Expr, Kind};
use crate::proof::{PROOF, Response, SPECIFICATION, Spec};

fn specification() -> Spec {
    Spec::default().with_specification(SPECIFICATION).unwrap()
}

/// Asserts that `expr` stays true if facts are added. `is_positive` is false under a negation.
fn assert_monotonic(spec: &Spec, expr: &Expr, is_positive: bool, guard: &str) {
    match expr {
        Expr::Not(part) => return assert_monotonic(spec, part, !is_positive, guard),
        Expr::Apply(symbol, _) => match &spec.symbols[*symbol] {
            it if it.sort.is_some() || is_positive && !matches!(it.kind, Kind::Defined(_)) => {}
            it => match &it.kind {
                Kind::Defined(body) => assert_monotonic(spec, body, is_positive, guard),
                // The check knows these two relations exactly.
                _ => assert!(
                    ["member", "contains"].contains(&it.name.as_str()),
                    "{guard}"
                ),
            },
        },
        Expr::Exists(..) => assert!(is_positive, "{guard}"),
        Expr::Forall(variables, _) => {
            let sort = |it: &usize| spec.sorts[spec.variables[*it].1].name.as_str();
            let is_listed = |it| ["Server", "Membership"].contains(&sort(it));
            assert!(is_positive && variables.iter().all(is_listed), "{guard}");
        }
        _ => {}
    }
    for part in expr.parts() {
        assert_monotonic(spec, part, is_positive, guard);
    }
}

#[test]
fn guards_stay_true_when_facts_are_added() {
    let spec = specification();
    for guard in spec.actions.iter().flat_map(|action| &action.guards) {
        assert_monotonic(&spec, &guard.formula, true, &guard.text);
    }
}

#[test]
fn every_theorem_has_an_obligation_and_every_guard_a_weakening() {
    let spec = specification().with_proof(PROOF).unwrap();
    let obligations = spec.obligations();
    for theorem in spec.theorems() {
        assert!(obligations.iter().any(|it| it.name == theorem), "{theorem}");
    }
    let guards = SPECIFICATION.matches("\n    require ").count();
    assert_eq!(spec.weakenings().len(), guards);
}

#[test]
fn unsound_proofs_are_rejected() {
    for (proof, problem) in [
        (
            "axiom wrong: not prefix(h, h)",
            "axiom cannot start an item",
        ),
        (
            "lemma a: chosen(z) proof a using a",
            "must precede its uses",
        ),
        (
            "lemma a: chosen(z) lemma b: chosen(z) proof a using b proof b using a",
            "must precede",
        ),
        (
            "lemma a in commit: made(e, z) lemma b: chosen(z) proof b using a",
            "does not hold here",
        ),
        (
            "lemma a: chosen(z) proof a using disjoint_quorums",
            "does not hold here",
        ),
        ("invariant a(z): chosen(z)", "must be capitals"),
        (
            "lemma a(N): log(N) = empty proof a by induction on N",
            "ordered parameter",
        ),
        ("lemma a if chosen(z): chosen(z)", "z is not bound"),
        ("lemma a: chosen(e)", "the sort Zxid"),
        ("lemma a: n < l", "comparison"),
        (
            &format!("lemma a: {}", "(".repeat(10_000)),
            "nested too deeply",
        ),
    ] {
        let error = specification().with_proof(proof).unwrap_err();
        assert!(
            error.problem.contains(problem),
            "{error} instead of {problem}"
        );
    }
}

#[test]
fn truncated_text_causes_no_panic() {
    for end in (0..SPECIFICATION.len()).step_by(37) {
        let _ = Spec::default().with_specification(&SPECIFICATION[..end]);
    }
}

#[test]
fn only_a_plain_unsat_proves_an_obligation() {
    assert_eq!(Response::of("unsat\n"), Response::Unsatisfiable);
    for output in [
        "",
        "unknown",
        "timeout",
        "(error \"line 1\")\nunsat",
        "unsat\nsignal: 9",
    ] {
        assert!(
            matches!(Response::of(output), Response::Unknown(_)),
            "{output}"
        );
    }
}

#[test]
fn every_action_is_in_the_run_of_an_example() {
    let spec = specification()
        .with_specification("action idle(n)")
        .unwrap();
    assert_eq!(Vec::from_iter(spec.actions_without_example()), ["idle"]);
}
