//! A large cluster shares the search for its dead members, and finds them no later for it.

use std::time::Duration;

use simulation::{Detectors, Machine};

const fn ms(milliseconds: u64) -> Duration {
    Duration::from_millis(milliseconds)
}

/// Returns the datagrams per second that three dead members cost the whole cluster.
fn cost_of_three_deaths(size: u64, machine: Machine) -> u64 {
    let mut cluster = Detectors::new(1, usize::try_from(size).unwrap());
    (0..3).for_each(|node| cluster.set(node, machine));
    cluster.run_for(ms(10_000));

    cluster.sent = 0;
    cluster.run_for(ms(40_000));
    cluster.sent / 40 - 4 * (size - 3)
}

#[test]
#[ignore = "make sim"]
fn sim_dead_members_cost_a_large_cluster_no_more_than_a_small_one() {
    for machine in [Machine::Off, Machine::Killed, Machine::Frozen] {
        let [small, large] = [12, 150].map(|size| cost_of_three_deaths(size, machine));
        println!("{machine:?}: {small} datagrams per second among 12 nodes, and {large} among 150");
        assert!(large <= small * 3 / 2);
    }
}

/// Neither the node nor the others know that they have to look for each other.
#[test]
#[ignore = "make sim"]
fn sim_everybody_hears_that_a_node_is_back_from_a_short_outage_or_a_pause() {
    for seed in 0..5 {
        let mut cluster = Detectors::new(seed, 100);
        cluster.cut_off(0..1);
        cluster.run_for(ms(1_500));
        assert!(!cluster.sees(1, 0));
        cluster.blocked.clear();
        cluster.run_until(ms(500), Detectors::agrees);

        cluster.set(1, Machine::Frozen);
        cluster.run_until(ms(6_000), Detectors::agrees);
        cluster.run_for(ms(1_000));
        cluster.set(1, Machine::Running);
        cluster.run_until(ms(200), Detectors::agrees);
    }
}

#[test]
#[ignore = "make sim"]
fn sim_a_partition_of_any_size_heals_within_half_a_second() {
    for side in [1, 2, 5, 15, 24, 50] {
        let mut cluster = Detectors::new(1, 100);
        cluster.cut_off(0..side);
        cluster.run_for(ms(20_000));
        cluster.blocked.clear();
        cluster.run_until(ms(500), Detectors::agrees);
    }
}
