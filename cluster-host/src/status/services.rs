//! Instances by service.

use std::{collections::BTreeMap, sync::Arc};

use cluster_core::{Member, SERVICE_ATTRIBUTE};

/// Groups members by their `service` attribute. As in DNS, names are case-insensitive.
pub(crate) fn by_service<'a>(
    members: impl IntoIterator<Item = &'a Arc<Member>>,
) -> BTreeMap<String, Vec<&'a Member>> {
    let mut services = BTreeMap::<_, Vec<&Member>>::new();
    for member in members {
        if let Some(name) = member.attributes.get(SERVICE_ATTRIBUTE)
            && !name.is_empty()
        {
            services.entry(name.to_ascii_lowercase()).or_default().push(member);
        }
    }
    services
}
