//! The primary's record of which members have already received the data of which uploads.
//!
//! An upload is identified by the memory address of its data. Its fid and checksum would not
//! suffice, because two uploads can share both.

use std::{collections::HashMap, sync::Arc};

use axum::{
    body::{Body, to_bytes},
    response::Response,
};
use bytes::Bytes;
use dulse_shared::{id::ServerId, net::tasks::Tasks, wire::Epoch};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

use super::buffers::{ID_HEADER, LIFETIME};
use crate::{
    engine::{log::Records, needle_data::NeedleData},
    format::{DataLen, HEAD_LEN},
};

#[derive(Clone, Debug, Default)]
pub(crate) struct Receipts(Arc<Mutex<HashMap<(usize, ServerId), Receipt>>>);

#[derive(Debug)]
struct Receipt {
    buffer: u64,
    data_len: u64,
    /// The epoch in which the data was sent. In a later epoch, the member may have restarted and
    /// lost it.
    epoch: Epoch,
    received_at: Instant,
    /// The member's response. The member keeps the buffer while this stays open.
    response: Body,
}

/// Withdraws an unused receipt on drop. Until then it holds the data, so that no other upload can
/// get the same address.
pub(super) struct ReceiptGuard {
    receipts: Receipts,
    data: NeedleData,
    member: ServerId,
}

impl Drop for ReceiptGuard {
    fn drop(&mut self) {
        self.receipts.0.lock().remove(&(self.data.address(), self.member));
    }
}

/// A record's head and tail, with the id of the member's buffer that has its data.
pub(crate) struct RecordWithoutData {
    pub(crate) buffer: u64,
    pub(crate) head: Bytes,
    pub(crate) tail: Records,
}

impl Receipts {
    pub(super) fn add(
        &self,
        data: &NeedleData,
        member: ServerId,
        epoch: Epoch,
        response: Response,
    ) -> Option<ReceiptGuard> {
        let receipt = Receipt {
            buffer: response.headers().get(ID_HEADER)?.to_str().ok()?.parse().ok()?,
            data_len: data.data_len(),
            epoch,
            received_at: Instant::now(),
            response: response.into_body(),
        };
        self.0.lock().insert((data.address(), member), receipt);
        Some(ReceiptGuard { receipts: self.clone(), data: data.clone(), member })
    }

    /// Uses up the receipt for a single `record`, and returns the parts that remain to be sent.
    /// `None` unless `member` already has its data.
    pub(crate) fn redeem(
        &self,
        record: &Records,
        member: ServerId,
        epoch: Epoch,
        tasks: &Tasks,
    ) -> Option<RecordWithoutData> {
        let Records { dat, range } = record;
        let data_start = range.start + HEAD_LEN as u64;
        let address = dat.buffer_address(data_start)?;
        let receipt = self.0.lock().remove(&(address, member))?;
        // Success here also proves that the address still belonged to this record.
        let head = dat.shared_bytes(range.start..data_start)?;
        if receipt.epoch != epoch || receipt.received_at.elapsed() > LIFETIME / 2 {
            return None;
        }
        // This task is untracked, because a frozen member must not delay a stop.
        tasks.independent().spawn_contained(async {
            drop(timeout(LIFETIME, to_bytes(receipt.response, 0)).await);
        });
        let tail = Records { dat: dat.clone(), range: data_start + receipt.data_len..range.end };
        Some(RecordWithoutData { buffer: receipt.buffer, head, tail })
    }
}
