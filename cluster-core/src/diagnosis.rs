//! What a node tells its operator about why things are as they are.

pub(crate) mod disconnect_obstacle;
pub(crate) mod explanation;
pub(crate) mod inspection;
pub(crate) mod suspicion;
