//! What users can do to a machine, and what `docs/reference/node.md` says becomes of its nodes.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::SocketAddr,
};

/// The instance in `[node]`.
pub(super) const SITE: &str = "site";
/// An instance in a table, which is always there.
pub(super) const BASE: &str = "base";
/// The names of all instances, beginning with those that files can have.
pub(super) const NAMES: [&str; 7] = ["a", "b", "c", "d", "e", SITE, BASE];

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Options {
    pub(super) service: &'static str,
    pub(super) address: SocketAddr,
    pub(super) is_checked: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum File {
    Good(Options),
    Broken,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Instance {
    pub(super) options: Options,
    pub(super) is_drained: bool,
    pub(super) is_held: bool,
    /// Its runtime attribute.
    pub(super) version: Option<u32>,
}

#[derive(Debug, Clone)]
pub(super) struct Model {
    pub(super) files: BTreeMap<&'static str, File>,
    pub(super) running: BTreeMap<&'static str, Instance>,
    /// The addresses at which the applications fail their checks.
    pub(super) failing: BTreeSet<SocketAddr>,
    /// Whether the whole machine is held.
    pub(super) is_held: bool,
    /// How many runtime attributes have been set, so that each value is a new one.
    versions: u32,
}

#[derive(Debug, Clone)]
pub(super) enum Step {
    Nothing,
    Save(&'static str, File),
    Delete(&'static str),
    Rename(&'static str, &'static str),
    SwapAddresses(&'static str, &'static str),
    SetNodeTable(bool),
    /// The config file and the drop-in files move to the directory of a new release.
    MoveConfig,
    SetFailing(SocketAddr, bool),
    Drain(&'static str, bool),
    Hold(&'static str, bool),
    HoldMachine(bool),
    SetVersion(&'static str, u32),
}

/// What happens to the daemon in a step.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Apply {
    /// It keeps running, and reloads if a file has changed.
    Now,
    /// It's stopped while the files change.
    Restart,
    Reboot,
    /// It's killed after a command.
    Crash,
}

impl Options {
    pub(super) fn of_table(name: &'static str) -> Self {
        let is_site = name == SITE;
        Self {
            service: name,
            address: ([127, 0, 0, 1], 7000 + u16::from(is_site)).into(),
            is_checked: is_site,
        }
    }

    /// Rule 9.
    fn clashes_with(self, other: Self) -> bool {
        (self.service, self.address) == (other.service, other.address)
    }
}

impl Instance {
    fn new(options: Options) -> Self {
        Self { options, is_drained: false, is_held: false, version: None }
    }
}

impl Model {
    pub(super) fn new() -> Self {
        Self {
            files: BTreeMap::new(),
            running: [(BASE, Instance::new(Options::of_table(BASE)))].into(),
            failing: BTreeSet::new(),
            is_held: false,
            versions: 0,
        }
    }

    pub(super) fn serves(&self, name: &str) -> bool {
        self.running
            .get(name)
            .is_some_and(|it| self.passes(it) && !it.is_drained && !it.is_held && !self.is_held)
    }

    /// Rule 8: whether an instance with a check stays when the daemon stops.
    pub(super) fn has_checked_survivor(&self) -> bool {
        self.running.values().any(|it| it.options.is_checked && self.passes(it) && !it.is_drained)
    }

    fn passes(&self, instance: &Instance) -> bool {
        !instance.options.is_checked || !self.failing.contains(&instance.options.address)
    }

    pub(super) fn take(&mut self, step: &Step, apply: Apply) {
        match *step {
            Step::Nothing | Step::MoveConfig => {}
            Step::Save(name, file) => drop(self.files.insert(name, file)),
            Step::Delete(name) => {
                self.files.remove(name);
                self.running.remove(name);
            }
            // Rules 5 and 6: the node has another name, but the same service and port.
            Step::Rename(old, new) => {
                let Instance { options, is_held, .. } = self.running.remove(old).unwrap();
                self.running.insert(new, Instance { is_held, ..Instance::new(options) });
                self.files.remove(old);
                self.files.insert(new, File::Good(options));
            }
            Step::SwapAddresses(one, other) => {
                let addresses = [other, one].map(|name| self.running[name].options.address);
                for (name, address) in [one, other].into_iter().zip(addresses) {
                    self.instance(name).options.address = address;
                    self.files.insert(name, File::Good(self.running[name].options));
                }
            }
            Step::SetNodeTable(true) => {
                self.running.insert(SITE, Instance::new(Options::of_table(SITE)));
            }
            Step::SetNodeTable(false) => drop(self.running.remove(SITE)),
            Step::SetFailing(address, true) => drop(self.failing.insert(address)),
            Step::SetFailing(address, false) => drop(self.failing.remove(&address)),
            Step::Drain(name, is_drained) => self.instance(name).is_drained = is_drained,
            Step::Hold(name, is_held) => self.instance(name).is_held = is_held,
            Step::HoldMachine(is_held) => self.is_held = is_held,
            Step::SetVersion(name, version) => {
                self.instance(name).version = Some(version);
                self.versions = version;
            }
        }

        // Rules 3, 9 and 10: a file applies as soon as no running instance is in its way.
        while let Some((name, options)) =
            self.waiting().into_iter().find(|(name, options)| self.is_free(name, *options))
        {
            self.running.entry(name).or_insert_with(|| Instance::new(options)).options = options;
        }
        if apply == Apply::Reboot {
            for instance in self.running.values_mut() {
                instance.is_drained = false;
                instance.version = None;
            }
        }
    }

    fn instance(&mut self, name: &str) -> &mut Instance {
        self.running.get_mut(name).unwrap()
    }

    /// Returns the good files whose options aren't in effect.
    fn waiting(&self) -> Vec<(&'static str, Options)> {
        let good = self.files.iter().filter_map(|(name, file)| match file {
            File::Good(options) => Some((*name, *options)),
            File::Broken => None,
        });
        good.filter(|(name, options)| self.running.get(name).is_none_or(|it| it.options != *options))
            .collect()
    }

    fn is_free(&self, name: &str, options: Options) -> bool {
        self.running.iter().all(|(other, it)| *other == name || !it.options.clashes_with(options))
    }

    /// Chooses a step for which the rules leave only one outcome.
    pub(super) fn choose(&self, random: &mut fastrand::Rng) -> (Step, Apply) {
        loop {
            let Some(step) = self.try_step(random) else { continue };
            let choices: &[Apply] = match step {
                Step::Nothing | Step::SetNodeTable(_) | Step::MoveConfig => {
                    &[Apply::Restart, Apply::Restart, Apply::Reboot]
                }
                Step::Save(..) | Step::Delete(_) | Step::Rename(..) | Step::SwapAddresses(..) => {
                    &[Apply::Now, Apply::Now, Apply::Now, Apply::Restart, Apply::Restart, Apply::Reboot]
                }
                // The command waits until everything so far is saved.
                Step::SetVersion(..) => &[Apply::Now, Apply::Crash],
                Step::SetFailing(..) | Step::Drain(..) | Step::Hold(..) | Step::HoldMachine(_) => {
                    &[Apply::Now]
                }
            };
            return (step, *random.choice(choices).unwrap());
        }
    }

    fn try_step(&self, random: &mut fastrand::Rng) -> Option<Step> {
        let file = *random.choice(&NAMES[..5])?;
        let (&name, instance) = random.choice(&self.running)?;
        // With so few addresses, instances often want the same one.
        let address = SocketAddr::from(([127, 0, 0, random.u8(2..4)], random.u16(8001..8003)));
        // A hold outlasts its instance, and would then cover the next one at its port.
        let is_held = |name| self.running.get(name).is_some_and(|it| it.is_held);
        let is_settled =
            |name| self.waiting().is_empty() && matches!(self.files.get(name), Some(File::Good(_)));

        Some(match random.u8(..24) {
            0..6 => {
                let new = Options {
                    service: random.choice(["web", "web", "api"])?,
                    address,
                    is_checked: random.u8(..4) > 0,
                };
                let options = self.running.get(file).map_or(new, |it| Options { address, ..it.options });
                return self.is_unambiguous(file, options).then_some(Step::Save(file, File::Good(options)));
            }
            6 | 7 if self.files.contains_key(file) => Step::Save(file, File::Broken),
            8 if self.files.contains_key(file) && !is_held(file) => Step::Delete(file),
            9 if is_settled(name) && !self.files.contains_key(file) => Step::Rename(name, file),
            10 if is_settled(name)
                && is_settled(file)
                && instance.options.service == self.running[file].options.service =>
            {
                Step::SwapAddresses(name, file)
            }
            11 if !is_held(SITE) => Step::SetNodeTable(!self.running.contains_key(SITE)),
            12 => Step::MoveConfig,
            13 => Step::Nothing,
            14 => Step::SetFailing(address, !self.failing.contains(&address)),
            15 => Step::SetFailing(
                *self.failing.first().unwrap_or(&instance.options.address),
                self.failing.is_empty(),
            ),
            16..19 => Step::Drain(name, !instance.is_drained),
            19..22 => Step::Hold(name, !instance.is_held),
            22 if self.is_held || random.bool() => Step::HoldMachine(!self.is_held),
            23 => Step::SetVersion(name, self.versions + 1),
            _ => return None,
        })
    }

    /// Whether new options neither compete with another file that is waiting, nor wait for it in a circle.
    fn is_unambiguous(&self, name: &str, options: Options) -> bool {
        self.waiting().into_iter().filter(|(other, _)| *other != name).all(|(other, wanted)| {
            !wanted.clashes_with(options)
                && self.running.get(other).is_none_or(|it| !it.options.clashes_with(options))
        })
    }
}
