//! Ways in which other programs read the members: HTTP, DNS, probes, metrics and the web page.

mod alerts;
mod dns_interface;
mod endpoints;
mod many_clients;
mod members_and_events;
mod metrics;
mod peers;
mod probes;
mod prometheus;
mod remote_access;
mod web_page;
