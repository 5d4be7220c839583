//! A connection to libvirt. Its calls block, so they have threads of their own, and nobody waits for ever.

use std::sync::{Arc, Once};

use kit::operations::CALL_TIMEOUT;
use parking_lot::{Mutex, MutexGuard};
use spi::{Class, Error};
use tokio::sync::{Semaphore, oneshot};
use tokio::time::timeout;
use virt::connect::Connect;
use virt::error::ErrorNumber;
use virt::event;

/// Who does not answer for three times five seconds is gone.
const ASKS_EVERY: (i32, u32) = (5, 3);

/// How many calls of one host are under way at most, those that nobody waits for any more included.
const MOST_AT_ONCE: usize = 64;

pub(crate) struct Host {
    uri: String,
    open: Mutex<Option<Connect>>,
    places: Arc<Semaphore>,
    /// Held while labels are changed: libvirt knows no comparison.
    labelling: Mutex<()>,
}

impl Host {
    pub(crate) fn new(uri: String) -> Arc<Self> {
        let places = Arc::new(Semaphore::new(MOST_AT_ONCE));
        Arc::new(Self { uri, open: Mutex::new(None), places, labelling: Mutex::new(()) })
    }

    /// Does something with libvirt. If that takes too long or the connection ends meanwhile, the outcome is unknown.
    pub(crate) async fn ask<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Connect) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let silent = || Error::new(Class::Unavailable, format!("libvirt: {} is not responding", self.uri));
        let place = self.places.clone().try_acquire_owned().map_err(|_| silent())?;
        let host = self.clone();
        let (answer, answered) = oneshot::channel();
        // Not one of the runtime, which waits for its own when it ends.
        std::thread::spawn(move || {
            let done = host.connection().and_then(|connection| {
                let done = work(&connection);
                let is_open = connection.is_alive().unwrap_or(false);
                done.map_err(|error| if is_open { error } else { Error::unsure(error) })
            });
            drop(place);
            let _ = answer.send(done);
        });
        let answered = timeout(CALL_TIMEOUT, answered).await.map_err(|_| Error::unsure(silent()))?;
        answered.map_err(Error::unsure)?
    }

    /// The same while nobody else changes labels.
    pub(crate) async fn ask_alone<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl FnOnce(&Connect) -> Result<T, Error> + Send + 'static,
    ) -> Result<T, Error> {
        let host = self.clone();
        self.ask(move |connection| {
            let _turn = host.labelling.lock();
            work(connection)
        })
        .await
    }

    fn known(&self) -> MutexGuard<'_, Option<Connect>> {
        self.open.lock()
    }

    fn connection(&self) -> Result<Connect, Error> {
        if let Some(known) = self.known().as_ref().filter(|it| it.is_alive().unwrap_or(false)) {
            return Ok(known.clone());
        }
        listen();
        // Others try it, too: one that accepts this and never answers may have a successor.
        let fresh = Connect::open(Some(&self.uri)).map_err(|error| {
            Error::new(Class::Unavailable, format!("libvirt: {}: {}", self.uri, error.message()))
        })?;
        // Not every driver has it, and those without one are in this process.
        let _ = fresh.set_keep_alive(ASKS_EVERY.0, ASKS_EVERY.1);
        Ok(self.known().insert(fresh).clone())
    }
}

/// Lets libvirt notice that a connection has ended, and not print its errors.
fn listen() {
    static ONCE: Once = Once::new();
    ONCE.call_once(|| {
        virt::error::clear_error_callback();
        if event::event_register_default_impl().is_ok() {
            std::thread::spawn(|| while event::event_run_default_impl().is_ok() {});
        }
    });
}

/// What libvirt said, and what may be done next.
pub(crate) fn told(error: virt::error::Error) -> Error {
    let class = match error.code() {
        ErrorNumber::XmlError
        | ErrorNumber::XmlDetail
        | ErrorNumber::XmlInvalidSchema
        | ErrorNumber::ConfigUnsupported => Class::InvalidSpec,
        ErrorNumber::NoDomain => Class::NotFound,
        _ => Class::Exhausted,
    };
    Error::new(class, format!("libvirt: {}", error.message()))
}
