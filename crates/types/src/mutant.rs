//! The statement with which the protocol and the service call the hooks of the model checker.
//!
//! Spec: `spec/verification/zab-models.md`.

/// Marks a place where the model checker may inject a deliberate bug. A reader of the protocol can
/// skip these statements: deleting all of them leaves the behaviour of a server unchanged.
///
/// The statement is compiled only if the calling crate has the feature `mutants`, which a server
/// lacks. The first argument is an `Option` of a reference to a hooks trait. If it is `None`, the
/// statement does nothing. Otherwise:
///
/// * `mutant!(hooks, x = hook(args))` rebinds `x` to `hooks.hook(x, args)`.
/// * `mutant!(hooks, return hook(args))` returns early if `hooks.hook(args)` is `Some`.
/// * `mutant!(hooks, hook(args))` calls `hooks.hook(args)`.
#[macro_export]
macro_rules! mutant {
    ($hooks:expr, return $hook:ident($($arg:expr),* $(,)?)) => {
        #[cfg(feature = "mutants")]
        if let Some(hooks) = $hooks
            && let Some(result) = hooks.$hook($($arg),*)
        {
            return result;
        }
    };
    ($hooks:expr, $value:ident = $hook:ident($($arg:expr),* $(,)?)) => {
        #[cfg(feature = "mutants")]
        let $value = match $hooks {
            None => $value,
            Some(hooks) => hooks.$hook($value, $($arg),*),
        };
    };
    ($hooks:expr, $hook:ident($($arg:expr),* $(,)?)) => {
        #[cfg(feature = "mutants")]
        if let Some(hooks) = $hooks {
            hooks.$hook($($arg),*);
        }
    };
}
