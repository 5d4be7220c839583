//! The format of a cluster's backup. It is written and read as a stream, in constant memory.
//!
//! ```text
//! INFRAKIT CLUSTER BACKUP 1\n | ID of the key, 12 bytes | salt, 32 bytes | frames
//! frame: length, 4 bytes, little-endian | ChaCha20-Poly1305 of (data | part, 1 byte)
//! ```
//!
//! The file's key is derived by HKDF-SHA256 from the cluster's backup key, with the whole header as the salt. A frame's nonce is its
//! number, and the last frame has a part of its own, so no frame can be changed, moved or omitted.

use std::future::ready;

use futures_util::stream::{self, LocalBoxStream, StreamExt, TryStreamExt};
use raft::{Backup, Key};
use ring::aead::{Aad, CHACHA20_POLY1305, LessSafeKey, NONCE_LEN, Nonce};
use ring::hkdf::{HKDF_SHA256, Salt};
use tokio::io::{AsyncRead, AsyncReadExt};

use crate::error::{Defect, Error};

pub type Chunks<'a> = LocalBoxStream<'a, Result<Vec<u8>, Error>>;

const MAGIC: &[u8] = b"INFRAKIT CLUSTER BACKUP 1\n";
const KEY_ID_BYTES: usize = 12;
const SALT_BYTES: usize = 32;
const MAX_DATA_BYTES: usize = 1 << 20;
/// The data, the byte that names its part, and the authentication tag.
const MAX_FRAME_BYTES: usize = MAX_DATA_BYTES + 17;

/// The parts: the managers' state, with the specs and the keys; the orchestrator's snapshot; and the end.
const STATE: u8 = 1;
const SNAPSHOT: u8 = 2;
const END: u8 = 3;

struct Cipher {
    key: LessSafeKey,
    frames: u64,
}

impl Cipher {
    fn new(key: &Key, header: &[u8]) -> Self {
        let extracted = Salt::new(HKDF_SHA256, header).extract(key.expose());
        let derived = extracted.expand(&[], &CHACHA20_POLY1305).expect("a key is short enough");
        Self { key: LessSafeKey::new(derived.into()), frames: 0 }
    }

    fn next_nonce(&mut self) -> Nonce {
        let mut nonce = [0; NONCE_LEN];
        nonce[..8].copy_from_slice(&self.frames.to_le_bytes());
        self.frames += 1;
        Nonce::assume_unique_for_key(nonce)
    }

    fn seal(&mut self, part: u8, data: &[u8]) -> Vec<u8> {
        let mut frames = Vec::new();
        for piece in data.chunks(MAX_DATA_BYTES).chain(data.is_empty().then_some(data)) {
            let mut body = [piece, &[part]].concat();
            let nonce = self.next_nonce();
            self.key
                .seal_in_place_append_tag(nonce, Aad::empty(), &mut body)
                .expect("a frame is short enough");
            frames.extend_from_slice(&(body.len() as u32).to_le_bytes());
            frames.extend_from_slice(&body);
        }
        frames
    }
}

pub(crate) fn chunks_of<'a>(reader: impl AsyncRead + Unpin + 'a) -> Chunks<'a> {
    let chunks = stream::try_unfold(reader, |mut reader| async {
        let mut data = Vec::with_capacity(MAX_DATA_BYTES);
        Ok((reader.read_buf(&mut data).await? > 0).then_some((data, reader)))
    });
    chunks.map_err(Error::Read).boxed_local()
}

/// Encrypts a backup. The caller must stop at the first error. `state` is an encoded [`Backup`].
pub fn seal<'a>(key: &Key, state: Vec<u8>, snapshot: Chunks<'a>) -> Chunks<'a> {
    let header = [MAGIC, key.id().as_bytes(), &rand::random::<[u8; SALT_BYTES]>()].concat();
    let mut cipher = Cipher::new(key, &header);
    let one = |part, data| stream::once(ready(Ok((part, data))));
    let parts = one(STATE, state).chain(snapshot.map_ok(|data| (SNAPSHOT, data))).chain(one(END, Vec::new()));
    stream::once(ready(Ok(header)))
        .chain(parts.map_ok(move |(part, data)| cipher.seal(part, &data)))
        .boxed_local()
}

/// A backup whose header has been read.
pub struct Sealed<'a> {
    header: Vec<u8>,
    source: Chunks<'a>,
    chunk: Vec<u8>,
    used: usize,
}

impl<'a> Sealed<'a> {
    pub async fn read(source: Chunks<'a>) -> Result<Self, Error> {
        let mut sealed = Self { header: Vec::new(), source, chunk: Vec::new(), used: 0 };
        sealed.header = sealed.take(MAGIC.len() + KEY_ID_BYTES + SALT_BYTES).await?;
        if !sealed.header.starts_with(MAGIC) || !sealed.key_id().bytes().all(|it| it.is_ascii_hexdigit()) {
            return Err(Defect::UnknownFormat.into());
        }
        Ok(sealed)
    }

    pub fn key_id(&self) -> String {
        String::from_utf8_lossy(&self.header[MAGIC.len()..][..KEY_ID_BYTES]).into_owned()
    }

    async fn take(&mut self, length: usize) -> Result<Vec<u8>, Error> {
        let mut taken = Vec::with_capacity(length);
        while taken.len() < length {
            if self.used == self.chunk.len() {
                self.chunk = Vec::new();
                self.used = 0;
                self.chunk = self.source.try_next().await?.ok_or(Defect::Truncated)?;
            }
            let end = self.chunk.len().min(self.used + length - taken.len());
            taken.extend_from_slice(&self.chunk[self.used..end]);
            self.used = end;
        }
        Ok(taken)
    }

    /// Returns the frame's part and data, or `None` after the last frame.
    async fn next_frame(&mut self, cipher: &mut Cipher) -> Result<Option<(u8, Vec<u8>)>, Error> {
        let length =
            u32::from_le_bytes(self.take(4).await?.try_into().expect("four bytes were taken")) as usize;
        if length > MAX_FRAME_BYTES {
            return Err(Defect::Damaged.into());
        }
        let mut data = self.take(length).await?;
        let nonce = cipher.next_nonce();
        let length =
            cipher.key.open_in_place(nonce, Aad::empty(), &mut data).map_err(|_| Defect::Damaged)?.len();
        data.truncate(length);
        let part = data.pop().ok_or(Defect::Damaged)?;
        Ok((part != END).then_some((part, data)))
    }

    /// Authenticates the whole backup. Returns the managers' state, and the size of the snapshot.
    pub async fn verify(mut self, key: &Key) -> Result<(Backup, u64), Error> {
        if key.id() != self.key_id() {
            return Err(Defect::WrongKey { needed: self.key_id(), given: key.id() }.into());
        }
        let mut cipher = Cipher::new(key, &self.header);
        let mut state = Vec::new();
        let mut size = 0;
        while let Some((part, data)) = self.next_frame(&mut cipher).await? {
            match part {
                STATE => state.extend_from_slice(&data),
                SNAPSHOT => size += data.len() as u64,
                _ => return Err(Defect::UnknownPart.into()),
            }
        }
        Ok((Backup::decode(state.into()).map_err(Defect::State)?, size))
    }

    /// The managers' state, without reading the snapshot after it.
    pub async fn state(mut self, key: &Key) -> Result<Backup, Error> {
        let mut cipher = Cipher::new(key, &self.header);
        let mut state = Vec::new();
        while let Some((STATE, data)) = self.next_frame(&mut cipher).await? {
            state.extend_from_slice(&data);
        }
        Ok(Backup::decode(state.into()).map_err(Defect::State)?)
    }

    /// The orchestrator's snapshot, decrypted.
    pub fn snapshot(self, key: &Key) -> Chunks<'a> {
        let cipher = Cipher::new(key, &self.header);
        let frames = stream::try_unfold((cipher, self), |(mut cipher, mut sealed)| async {
            let frame = sealed.next_frame(&mut cipher).await?;
            Ok::<_, Error>(frame.map(|frame| (frame, (cipher, sealed))))
        });
        frames.try_filter_map(|(part, data)| ready(Ok((part == SNAPSHOT).then_some(data)))).boxed_local()
    }
}
