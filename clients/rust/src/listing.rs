//! Lists the folders of a tree and the key groups of a bucket.

use std::collections::BTreeSet;

use bytes::Bytes;

use crate::error::Kind;
use crate::proto::ScanRequest;
use crate::proto::scan_request::Content;
use crate::{Client, Code, Error, Scan, ScanResults, proto, request};

/// The maximum number of groups that an error names.
const NAMED_GROUPS_MAX: usize = 10;

/// A key or a folder, without a value.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Row {
    /// The key's name. A folder's name ends with the delimiter, or is empty if the folder is a whole key group.
    pub key: Bytes,
    /// The key's group, if it has one.
    pub group: Option<String>,
    /// True if the row stands for all keys that start with `key`.
    pub is_folder: bool,
}

impl Client {
    /// Lists the key groups of a bucket that contain a value.
    pub fn groups(&self, bucket: impl Into<String>) -> ScanResults<String> {
        self.scan(bucket).results(Content::Groups, |message| {
            Scan::split(message, |row| {
                request::group_of(row.key.as_ref()).unwrap_or_default()
            })
        })
    }
}

impl Scan {
    /// Returns a stream of the keys, each with its group.
    pub fn rows(self) -> ScanResults<Row> {
        self.results(Content::Keys, |message| {
            Self::split(message, |row| Row {
                is_folder: row.folder(),
                group: request::group_of(row.key.as_ref()),
                key: request::own_name(row.key),
            })
        })
    }

    /// Lists one level of a tree. All keys that are the same up to the first delimiter after the prefix form one folder.
    /// In a scan of a whole bucket, each key group is a folder too.
    pub fn children(mut self, delimiter: impl AsRef<[u8]>) -> ScanResults<Row> {
        self.request.delimiter = Some(Bytes::copy_from_slice(delimiter.as_ref()));
        self.rows()
    }
}

/// Fails if a row should have been part of a folder, which means that the node has ignored the delimiter.
pub(crate) fn check_folders(request: &ScanRequest, rows: &[proto::ScanRow]) -> Result<(), Error> {
    let (delimiter, Some(range)) = (request.delimiter(), &request.range) else {
        return Ok(());
    };
    let belongs_in_folder = |row: &proto::ScanRow| {
        let key = request::key_of(row.key.as_ref());
        let name = key.group_key.as_ref().unwrap_or(&key.key);
        let rest = name.get(range.prefix.len()..).unwrap_or_default();
        (key.group.is_some() && range.group.is_none())
            || rest.windows(delimiter.len()).any(|part| part == delimiter)
    };
    if !delimiter.is_empty()
        && rows
            .iter()
            .any(|row| !row.folder() && belongs_in_folder(row))
    {
        let message = "the node can't list folders: upgrade the cluster";
        return Err(Error::local(Kind::Read, Code::Unimplemented, message));
    }
    Ok(())
}

/// Fails if a call on a whole bucket has met a grouped key, for which its results have no room.
pub(crate) async fn reject_groups(
    client: &Client,
    range: &proto::KeyRange,
    keys: Vec<Option<&proto::Key>>,
) -> Result<(), Error> {
    let mut names: BTreeSet<_> = keys.into_iter().filter_map(request::group_of).collect();
    if range.group.is_some() || names.is_empty() {
        return Ok(());
    }
    let mut groups = client.groups(&range.bucket);
    // If the listing fails, the error still names the groups that the call has met.
    while names.len() < NAMED_GROUPS_MAX
        && let Some(Ok(name)) = groups.next().await
    {
        names.insert(name);
    }
    let names: Vec<_> = names.into_iter().take(NAMED_GROUPS_MAX).collect();
    let message = format!(
        "bucket {:?} has key groups, such as {names:?}, whose keys this call can't return: use bucket/group for \
         each group, or call ungrouped to leave them out",
        request::bucket_name(&range.bucket)
    );
    Err(Error::local(Kind::Read, Code::FailedPrecondition, message))
}
