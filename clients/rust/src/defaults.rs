//! Keeps a client's default options from breaking calls to linearizable buckets.
//!
//! A linearizable bucket has a fixed consistency level, durability and handoff, and rejects a request that asks for
//! anything else. If the rejected option is one of the client's defaults, the client resends the request without it.

use crate::proto::{
    self, ConsistencyLevel, Durability, Handoff, ReadOptions, WriteOptions, read_options,
    write_options,
};
use crate::{Code, Error};

/// Records which options of a request are the client's defaults, rather than options that the caller set.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Inherited {
    pub(crate) strength: bool,
    others: bool,
}

impl Inherited {
    pub(crate) const ALL: Self = Self {
        strength: true,
        others: true,
    };
    pub(crate) const NONE: Self = Self {
        strength: false,
        others: false,
    };
}

pub(crate) trait HasOptions: Sized {
    /// Returns a copy without the inherited options that a linearizable bucket rejects, or `None` if there are none.
    fn without_defaults(&self, inherited: Inherited) -> Option<Self>;
}

/// Returns true if a linearizable bucket rejected a request because of its options.
pub(crate) fn are_rejected(error: &Error) -> bool {
    error.code() == Code::InvalidArgument
        && error
            .detail()
            .is_some_and(|detail| detail.field.contains("options."))
        && error.message().to_lowercase().contains("linearizable")
}

/// Sends a request, and resends it without the client's defaults if a linearizable bucket rejects them.
pub(crate) async fn send<R: HasOptions, T, F: Future<Output = Result<T, Error>>>(
    mut request: R,
    inherited: Inherited,
    send: impl Fn(R) -> F,
) -> Result<T, Error> {
    let mut relaxed = request.without_defaults(inherited);
    loop {
        match (send(request).await, relaxed.take()) {
            (Err(error), Some(relaxed)) if are_rejected(&error) => request = relaxed,
            (result, _) => return result,
        }
    }
}

fn is_accepted(level: i32) -> bool {
    use ConsistencyLevel::{Linearizable, Quorum, Unspecified};

    matches!(level.try_into(), Ok(Unspecified | Quorum | Linearizable))
}

impl HasOptions for ReadOptions {
    fn without_defaults(&self, inherited: Inherited) -> Option<Self> {
        use read_options::Strength::Consistency;

        let mut options = self.clone();
        if inherited.strength {
            options
                .strength
                .take_if(|one| !matches!(one, Consistency(level) if is_accepted(*level)));
        }
        if inherited.others {
            options.fallback.clear();
        }
        (options != *self).then_some(options)
    }
}

impl HasOptions for WriteOptions {
    fn without_defaults(&self, inherited: Inherited) -> Option<Self> {
        use write_options::Strength::Consistency;

        let mut options = self.clone();
        if inherited.strength {
            options
                .strength
                .take_if(|one| !matches!(one, Consistency(level) if is_accepted(*level)));
        }
        if inherited.others && options.handoff() != Handoff::Strict {
            options.set_handoff(Handoff::Unspecified);
        }
        if inherited.others && options.durability() != Durability::SyncQuorum {
            options.set_durability(Durability::Unspecified);
        }
        (options != *self).then_some(options)
    }
}

macro_rules! has_options {
    ($($request:ident),*) => {$(
        impl HasOptions for proto::$request {
            fn without_defaults(&self, inherited: Inherited) -> Option<Self> {
                let options = Some(self.options.as_ref()?.without_defaults(inherited)?);
                Some(Self { options, ..self.clone() })
            }
        }
    )*};
}

has_options!(
    GetRequest,
    PutRequest,
    DeleteRequest,
    TouchRequest,
    UpdateRequest,
    ScanRequest,
    GetHistoryRequest,
    RevertRequest
);
