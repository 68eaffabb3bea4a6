//! Detects a topic that was deleted and created again, even if it has grown beyond the old offsets. All calls block.
//!
//! Its id shows that. A [`Landmark`] covers truncation, and servers without ids: newer messages at old offsets prove another log.

use super::position::{Cursor, Landmark, Notes, are_within};
use crate::client::Cluster;
use crate::client::observer::failure;
use connector_api::Result;
use rdkafka::{Offset, TopicPartitionList};

/// Whether a topic that has these `ends` is no longer the log of these cursors.
pub(super) fn is_replaced(cluster: &Cluster, topic: &str, cursors: &[Cursor], notes: &Notes, ends: &[i64]) -> Result<bool> {
    if has_other_id(cluster, topic, notes) || !are_within(cursors.iter().map(|cursor| cursor.next), ends) {
        return Ok(true);
    }
    let Some(landmark) = notes.landmark else { return Ok(false) };
    Ok(measure(cluster, &[(topic, landmark)])? != [landmark])
}

/// Whether the topic had another id than that of `notes` when it was last described.
pub(super) fn has_other_id(cluster: &Cluster, topic: &str, notes: &Notes) -> bool {
    notes.id.as_ref().is_some_and(|known| cluster.topic_id(topic).is_some_and(|id| id != *known))
}

/// A landmark after the last message of the longest partition. It is only a candidate, because timestamps need not be in order.
pub(super) fn candidate(cursors: &[Cursor]) -> Option<Landmark> {
    let landmark = |(partition, cursor): (i32, &Cursor)| Some(Landmark(partition, cursor.next, cursor.last?.1?.max(0).checked_add(1)?));
    (0..).zip(cursors).filter_map(landmark).max_by_key(|landmark| landmark.1)
}

/// Moves the landmarks of different topics back to where they are true. One that holds stays as it is.
pub(super) fn measure(cluster: &Cluster, landmarks: &[(&str, Landmark)]) -> Result<Vec<Landmark>> {
    let mut request = TopicPartitionList::new();
    for (topic, Landmark(partition, _, millis)) in landmarks {
        request.add_partition_offset(topic, *partition, Offset::Offset(*millis)).map_err(failure)?;
    }
    let reply = cluster.list_offsets(&request)?;
    let measured = |&(topic, Landmark(partition, offset, millis)): &(&str, Landmark)| -> Result<Landmark> {
        Ok(Landmark(partition, Cluster::offsets_in(&reply, topic)?.into_iter().fold(offset, i64::min), millis))
    };
    landmarks.iter().map(measured).collect()
}
