//! The hashes of a body, and the kernels that advance them.

use crate::kernel::Kernel;
use crate::md5::Md5;
use crate::sha256::Sha256;
use crate::stream::{Input, Stream};

/// The MD5 of a body so far, and its SHA-256 if that was requested.
#[derive(Clone, Debug)]
pub struct Hashes {
    md5: Stream<Md5>,
    sha256: Option<Stream<Sha256>>,
}

impl Hashes {
    /// The hashes of an empty body.
    pub fn new(with_sha256: bool) -> Self {
        Self { md5: Stream::default(), sha256: with_sha256.then(Stream::default) }
    }

    /// Whether the SHA-256 was requested.
    pub fn has_sha256(&self) -> bool {
        self.sha256.is_some()
    }

    /// Ends the body.
    #[inline(never)]
    pub fn finish(self) -> BodyDigests {
        BodyDigests { md5: self.md5.finish(), sha256: self.sha256.map(Stream::finish) }
    }
}

/// The digests of a whole body.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BodyDigests {
    pub md5: [u8; 16],
    /// `None` unless it was requested.
    pub sha256: Option<[u8; 32]>,
}

/// Hashes several bodies at once, with instructions that this processor has.
#[derive(Clone, Copy, Debug)]
pub struct Kernels {
    md5: Kernel<Md5>,
    sha256: Kernel<Sha256>,
}

impl Kernels {
    /// For each hash, the fastest kernel that this processor supports and that passes a short self-test.
    #[inline(never)]
    pub fn detect() -> Self {
        Self { md5: Kernel::detect(), sha256: Kernel::detect() }
    }

    /// Like [`Self::detect`], but once for each SHA-256 kernel, fastest first. For measurements.
    #[inline(never)]
    pub fn with_each_sha256() -> Vec<Self> {
        let md5 = Kernel::detect();
        Kernel::supported().into_iter().filter(Kernel::passes_self_test).map(|sha256| Self { md5, sha256 }).collect()
    }

    /// The name of the instruction set for MD5, such as `AVX2`.
    pub fn md5_name(&self) -> &'static str {
        self.md5.name
    }

    /// The name of the instruction set for SHA-256.
    pub fn sha256_name(&self) -> &'static str {
        self.sha256.name
    }

    /// Appends to each body its pieces, which may have any length and alignment. This is fastest if all bodies get
    /// equally many bytes.
    #[inline(never)]
    pub fn update(&self, bodies: &mut [(&mut Hashes, &[&[u8]])]) {
        self.md5.update(bodies.iter_mut().map(|(hashes, pieces)| Input::new(&mut hashes.md5, pieces)).collect());

        let inputs = bodies.iter_mut().filter_map(|(hashes, pieces)| Some(Input::new(hashes.sha256.as_mut()?, pieces)));
        self.sha256.update(inputs.collect());
    }

    /// The SHA-256 of each message, which is given as its pieces.
    #[inline(never)]
    pub fn sha256_of_each(&self, messages: &[&[&[u8]]]) -> Vec<[u8; 32]> {
        self.sha256.digests(messages)
    }
}
