//! Random histories of one machine, with a real daemon. After each step, its nodes have to be what the
//! [rules for local nodes](model) promise.
//!
//! Set `PROPTEST_RNG_SEED` to get other histories.

mod machine;
mod model;

use test_support::random;

use self::{
    machine::{Machine, Observed},
    model::{Apply, Model, Step},
};

#[test]
fn a_machines_nodes_follow_the_rules_through_any_history() {
    let mut random = random();
    for has_seeds in [true, false] {
        run_history(&mut random, has_seeds, 40);
    }
}

#[test]
#[ignore = "make test-long"]
fn long_a_machines_nodes_follow_the_rules_through_many_histories() {
    let mut random = random().fork();
    for index in 0..12 {
        run_history(&mut random, index % 3 != 0, 60);
    }
}

fn run_history(random: &mut fastrand::Rng, has_seeds: bool, steps: usize) {
    println!("a new machine; has seeds: {has_seeds}");
    let mut model = Model::new();
    let mut machine = Machine::start(&model, has_seeds);
    let mut before = machine.wait_for(&model);

    for _ in 0..steps {
        let (step, apply) = model.choose(random);
        println!("{step:?}, {apply:?}");
        let earlier = model.clone();
        model.take(&step, apply);
        machine.take(&step, apply, &model);

        // Nothing has had the time to settle yet.
        let at_once = machine.observe();
        check_nothing_serves_wrongly(&model, &step, &at_once);
        check_others_are_undisturbed((&earlier, &before), (&model, &at_once), &step, apply);

        let settled = machine.wait_for(&model);
        check_others_are_undisturbed((&earlier, &before), (&model, &settled), &step, apply);
        before = settled;
    }
}

/// No instance serves while it's held or drained, or at an address that hasn't passed its check.
fn check_nothing_serves_wrongly(model: &Model, step: &Step, observed: &Observed) {
    for (name, member) in observed.iter().filter(|(_, member)| member.is_up) {
        let Some(instance) = model.running.get(name) else { continue };
        assert!(!instance.is_held && !model.is_held, "{name} serves although it's held");
        assert!(!instance.is_drained, "{name} serves although it's drained");

        let has_just_failed = matches!(step, Step::SetFailing(..));
        let is_failing = model.failing.iter().any(|address| member.addresses.contains(&address.to_string()));
        assert!(
            !(instance.options.is_checked && is_failing) || has_just_failed,
            "{name} serves at a failing address"
        );
    }
}

/// An instance that served before a step, and should serve after it, has served throughout, and hasn't restarted.
fn check_others_are_undisturbed(
    (earlier, before): (&Model, &Observed),
    (model, after): (&Model, &Observed),
    step: &Step,
    apply: Apply,
) {
    if apply == Apply::Reboot {
        return;
    }
    for (name, instance) in
        model.running.iter().filter(|(name, _)| earlier.serves(name) && model.serves(name))
    {
        // Without a check, an instance only outlasts its daemon beside one that has a check.
        let is_restart = apply != Apply::Now;
        if is_restart
            && !instance.options.is_checked
            && !(earlier.has_checked_survivor() && model.has_checked_survivor())
        {
            continue;
        }

        // A daemon that starts has no result for a new address.
        if is_restart && instance.options != earlier.running[name].options {
            continue;
        }

        let (old, new) = (&before[name], after.get(name).unwrap_or_else(|| panic!("{name} is gone")));
        assert!(new.is_up, "{name} has stopped serving");
        assert_eq!(new.incarnation, old.incarnation, "{name} has left, and joined again");
        // Another state directory has another event log.
        if !matches!(step, Step::SetNodeTable(_) | Step::MoveConfig) {
            assert_eq!(new.since, old.since, "{name} was out of service for a moment");
        }
    }
}
