//! Removes or replaces invalid values, so that serde can parse the rest.

use std::{
    cell::LazyCell,
    collections::{BTreeMap, BTreeSet},
};

use cluster_core::Reason;
use serde_json::Value;

use super::{
    error::ConfigError,
    path::{Hint, Step, render},
    schema::Subschemas,
    serde_error::{Kind, SerdeError},
    suggestion::{nearest, suggestion},
};

/// Maximum number of errors that [`parse`](super::parse) returns.
pub const ERRORS_MAX: usize = 32;
const MISSING: &str = "missing: this key is required";

/// Config that is being parsed, with the errors so far.
pub(super) struct Recovery {
    value: Value,
    schema: LazyCell<Value, fn() -> Value>,
    errors: Vec<ConfigError>,
    /// Number of changes by place. Further errors at these places are caused by the changes.
    touched: BTreeMap<Vec<Step>, usize>,
    /// Original indexes of the removed items of a list.
    taken: BTreeMap<Vec<Step>, BTreeSet<usize>>,
    /// Correct names of misspelled keys. They are missing only because of the misspelling.
    corrected: BTreeSet<Vec<Step>>,
}

impl Recovery {
    pub(super) fn new(value: Value, schema: fn() -> Value) -> Self {
        let schema = LazyCell::new(schema);
        let (touched, taken, corrected) = Default::default();
        Self { value, schema, errors: Vec::new(), touched, taken, corrected }
    }

    pub(super) fn value(&self) -> &Value {
        &self.value
    }

    pub(super) fn into_errors(self) -> Vec<ConfigError> {
        self.errors
    }

    /// Records unknown keys. They stay in the config.
    pub(super) fn note_ignored(&mut self, ignored: &[Vec<Hint>]) {
        for hints in ignored {
            let place = self.existing(hints);
            if !self.is_caused_by_change(&self.original(&place), false) {
                let reason = self.unknown_key(&place, hints, &[]);
                self.note(&place, &reason);
            }
        }
    }

    /// Records an error, and changes the config for the next attempt. Returns false if no change is possible.
    pub(super) fn recover(&mut self, error: &SerdeError) -> bool {
        let mut place = self.existing(&error.place);
        let is_whole = matches!(error.kind, Kind::Other(_) | Kind::NoForm);
        let reason = match &error.kind {
            Kind::UnknownKey { possible } => self.unknown_key(&place, &error.place, possible),
            Kind::MissingKey(key) => {
                place.push(Step::Key(key.clone()));
                let purpose =
                    Subschemas::at(&self.schema, &place).description().map(|text| format!(" ({text})"));
                format!("{MISSING}{}", purpose.unwrap_or_default()).into()
            }
            Kind::UnknownVariant { found, possible } => {
                let possible: Vec<&str> = possible.iter().map(String::as_str).collect();
                Reason::new(format!("`{found}` is not possible here")).with_help(suggestion(found, &possible))
            }
            Kind::NoForm => match Subschemas::at(&self.schema, &place).forms() {
                forms if forms.is_empty() => "this value is not possible".into(),
                forms => format!("expected {}", forms.join(" or ")).into(),
            },
            Kind::Other(message) => message.clone().into(),
        };
        let original = self.original(&place);
        let is_misspelt = matches!(error.kind, Kind::MissingKey(_)) && self.corrected.contains(&original);
        if !is_misspelt && !self.is_caused_by_change(&original, is_whole) {
            self.note(&place, &reason);
        }
        if self.errors.len() >= ERRORS_MAX {
            return false;
        }
        match error.kind {
            Kind::UnknownKey { .. } if is_key_at(&place, &error.place) => self.remove(&place),
            Kind::MissingKey(_) => self.substitute(&place),
            Kind::UnknownKey { .. } | Kind::UnknownVariant { .. } | Kind::NoForm | Kind::Other(_) => {
                self.replace(&place)
            }
        }
    }

    fn note(&mut self, place: &[Step], reason: &Reason) {
        let mut error = ConfigError::new(render(&self.original(place)), reason.message());
        error.help = reason.help().map(str::to_owned);
        let is_known = self.errors.iter().any(|other| other.path == error.path);
        if !is_known && self.errors.len() < ERRORS_MAX {
            self.errors.push(error);
        }
    }

    fn unknown_key(&mut self, place: &[Step], hints: &[Hint], possible: &[String]) -> Reason {
        let (Some(Hint::Step(Step::Key(key))), Some((_, mut table))) = (hints.last(), place.split_last())
        else {
            return "unknown key".into();
        };
        // For flattened tables, serde provides only the path of the table.
        let is_lost = !is_key_at(place, hints);
        if is_lost {
            table = place;
        }
        let keys = Subschemas::at(&self.schema, table).keys();
        let possible: Vec<&str> = if keys.is_empty() {
            possible.iter().map(String::as_str).collect()
        } else {
            keys.into_iter().collect()
        };
        let name = if is_lost { format!(" `{key}`") } else { String::new() };
        if possible.is_empty() {
            return format!("unknown key{name}; none are possible here").into();
        }
        let reason = Reason::new(format!("unknown key{name}")).with_help(suggestion(key, &possible));
        if let Some(corrected) = nearest(key, possible).map(str::to_owned) {
            let mut corrected_place = self.original(table);
            corrected_place.push(Step::Key(corrected));
            let path = render(&corrected_place);
            self.errors.retain(|error| error.path != path || !error.message.starts_with(MISSING));
            self.corrected.insert(corrected_place);
        }
        reason
    }

    /// Replaces the value with the next candidate. Without further candidates, removes the item or the table
    /// that contains it.
    fn substitute(&mut self, place: &[Step]) -> bool {
        let Some((last, parent)) = place.split_last() else {
            return false;
        };
        let tries = self.touched.entry(self.original(place)).or_default();
        let substitute = Subschemas::at(&self.schema, place).substitutes().into_iter().nth(*tries);
        *tries += 1;
        match (substitute, last) {
            (Some(value), _) => put(&mut self.value, parent, last, value),
            (None, Step::Index(_)) => self.remove(place),
            (None, Step::Key(_)) => self.replace(parent),
        }
    }

    /// Removes or replaces an invalid value. Keys may be optional, so they are removed first. Items are
    /// replaced, because the length of the list may matter.
    fn replace(&mut self, place: &[Step]) -> bool {
        let original = self.original(place);
        match place.last() {
            None => false,
            Some(Step::Key(_)) if !self.touched.contains_key(&original) => {
                self.touched.insert(original, 0);
                self.remove(place)
            }
            Some(_) => self.substitute(place),
        }
    }

    fn remove(&mut self, place: &[Step]) -> bool {
        let Some((last, parent)) = place.split_last() else {
            return false;
        };
        let (list, original) = (self.original(parent), self.original(place));
        match (find_mut(&mut self.value, parent), last) {
            (Some(Value::Object(table)), Step::Key(key)) => table.remove(key).is_some(),
            (Some(Value::Array(items)), Step::Index(index)) if *index < items.len() => {
                items.remove(*index);
                if let Some(Step::Index(index)) = original.last() {
                    self.taken.entry(list).or_default().insert(*index);
                }
                true
            }
            _ => false,
        }
    }

    /// Whether an earlier change caused this error. An error about a table may also come from a change inside
    /// it.
    fn is_caused_by_change(&self, original: &[Step], whole: bool) -> bool {
        self.touched.keys().any(|place| original.starts_with(place) || (whole && place.starts_with(original)))
    }

    /// Returns the part of the path that exists in the config, without variants.
    fn existing(&self, hints: &[Hint]) -> Vec<Step> {
        let mut place = Vec::new();
        let mut value = &self.value;
        for hint in hints {
            let step = match hint {
                Hint::Step(step) => Some(step.clone()),
                Hint::Variant(Some(name)) => Some(Step::Key(name.clone())),
                Hint::Variant(None) => only_key(value).map(Step::Key),
            };
            match (step.as_ref().and_then(|step| child(value, step)), step, hint) {
                (Some(next), Some(step), _) => {
                    value = next;
                    place.push(step);
                }
                (None, _, Hint::Variant(_)) => {}
                // Variant of an enum, which serde does not always provide.
                (None, Some(step), _) => match only_key(value) {
                    Some(variant)
                        if value.get(&variant).is_some_and(|inner| child(inner, &step).is_some()) =>
                    {
                        place.extend([Step::Key(variant), step]);
                        return place;
                    }
                    _ => break,
                },
                _ => break,
            }
        }
        place
    }

    /// Converts a place in the changed config to the path in the original config.
    fn original(&self, place: &[Step]) -> Vec<Step> {
        let mut original: Vec<Step> = Vec::with_capacity(place.len());
        for step in place {
            original.push(match step {
                Step::Index(index) => {
                    let taken = self.taken.get(&original).into_iter().flatten();
                    Step::Index(
                        taken.fold(*index, |index, taken| if *taken <= index { index + 1 } else { index }),
                    )
                }
                Step::Key(_) => step.clone(),
            });
        }
        original
    }
}

/// Returns the steps of a path of `serde_ignored`.
pub(super) fn hints_of_ignored(path: &serde_ignored::Path<'_>, hints: &mut Vec<Hint>) {
    use serde_ignored::Path;
    let (parent, hint) = match path {
        Path::Root => return,
        Path::Seq { parent, index } => (parent, Some(Hint::Step(Step::Index(*index)))),
        Path::Map { parent, key } => (parent, Some(Hint::Step(Step::Key(key.clone())))),
        Path::NewtypeVariant { parent } => (parent, Some(Hint::Variant(None))),
        Path::Some { parent } | Path::NewtypeStruct { parent } => (parent, None),
    };
    hints_of_ignored(parent, hints);
    hints.extend(hint);
}

/// Whether the path exists in the config.
fn is_key_at(place: &[Step], hints: &[Hint]) -> bool {
    matches!((place.last(), hints.last()), (Some(step), Some(Hint::Step(hint))) if step == hint)
}

fn only_key(value: &Value) -> Option<String> {
    let table = value.as_object().filter(|table| table.len() == 1)?;
    table.keys().next().cloned()
}

fn child<'a>(value: &'a Value, step: &Step) -> Option<&'a Value> {
    match step {
        Step::Key(key) => value.as_object()?.get(key),
        Step::Index(index) => value.as_array()?.get(*index),
    }
}

fn find_mut<'a>(value: &'a mut Value, steps: &[Step]) -> Option<&'a mut Value> {
    steps.iter().try_fold(value, |value, step| match step {
        Step::Key(key) => value.as_object_mut()?.get_mut(key),
        Step::Index(index) => value.as_array_mut()?.get_mut(*index),
    })
}

fn put(value: &mut Value, parent: &[Step], last: &Step, new: Value) -> bool {
    match (find_mut(value, parent), last) {
        (Some(Value::Object(table)), Step::Key(key)) => {
            table.insert(key.clone(), new);
            true
        }
        (Some(Value::Array(items)), Step::Index(index)) => match items.get_mut(*index) {
            Some(item) => {
                *item = new;
                true
            }
            None => false,
        },
        _ => false,
    }
}
