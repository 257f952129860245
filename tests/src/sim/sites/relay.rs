//! The link from one site to the other. It reads whole HTTP requests, so it can delay, lose and repeat them, and deliver
//! them long after their sender has given up.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use http::{Request, Response};
use http_body_util::{BodyExt, Full};
use hyper::client;
use hyper_util::rt::TokioIo;
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::context::SitesContext;
use super::plan::SimSide;
use crate::sim::journal::Stage;
use crate::sim::server::{Answer, serve};

/// The relay's host, in the network of either site.
const RELAY: &str = "relay";
/// The address at which a site reaches the other.
pub const RELAY_ADDRESS: &str = "relay:9000";
/// The longest time for which a response waits for a look at the site that gave it.
const INSPECTION_TIMEOUT: Duration = Duration::from_millis(200);

#[derive(Clone, Copy, PartialEq, Eq)]
enum RequestFate {
    Passes,
    Delayed,
    /// This and all later requests and responses wait, as in a partition.
    Stalls,
    /// It is delivered now, and again later.
    Repeated,
    /// Its sender sees a broken connection, and it is delivered later.
    Late,
    /// It is delivered, and its sender sees a broken connection.
    Unanswered,
    Lost,
}

pub struct SiteRelay {
    context: Arc<SitesContext>,
    to: SimSide,
    stalled_until: Mutex<Instant>,
    /// The deliveries that nobody waits for.
    late: Mutex<JoinSet<()>>,
}

impl SiteRelay {
    pub async fn serve(context: Arc<SitesContext>, to: SimSide) {
        let net = context.nets[to.other() as usize].host(RELAY);
        let relay = Self { context, to, stalled_until: Mutex::new(Instant::now()), late: Mutex::default() };
        serve(net, RELAY_ADDRESS, Arc::new(relay), Self::respond).await;
    }

    async fn respond(self: Arc<Self>, request: Request<Bytes>) -> Answer {
        let request = request.map(Full::new);
        let fate = self.draw_fate();
        let delay = Duration::from_millis(100 + self.context.draw(2500));
        match fate {
            RequestFate::Delayed => sleep(delay).await,
            RequestFate::Stalls => *self.stalled_until.lock() = Instant::now() + delay,
            RequestFate::Repeated | RequestFate::Late => {
                self.late.lock().spawn(self.clone().deliver_late(request.clone(), delay * 2));
            }
            RequestFate::Passes | RequestFate::Unanswered | RequestFate::Lost => {}
        }
        if matches!(fate, RequestFate::Late | RequestFate::Lost) {
            return Err(io::ErrorKind::ConnectionReset.into());
        }
        self.wait_out_stall().await;
        let response = self.forward(request).await?;
        // The sender's next step waits for this response, so the site can be seen between two steps.
        if self.context.percent(25) && self.context.journal.stage() == Stage::Faults {
            self.inspect().await;
        }
        self.wait_out_stall().await;
        if fate == RequestFate::Unanswered { Err(io::ErrorKind::ConnectionReset.into()) } else { Ok(response) }
    }

    fn draw_fate(&self) -> RequestFate {
        let severed = self.context.with_log(|log| log.severed);
        let fate = match self.context.draw(100) {
            0..50 if severed => RequestFate::Late,
            _ if severed => RequestFate::Lost,
            _ if self.context.journal.stage() != Stage::Faults => RequestFate::Passes,
            0..6 => RequestFate::Delayed,
            6 => RequestFate::Stalls,
            7..17 => RequestFate::Repeated,
            17..19 => RequestFate::Late,
            19..21 => RequestFate::Unanswered,
            _ => RequestFate::Passes,
        };
        self.context.journal.count("disturbed requests", u64::from(fate != RequestFate::Passes));
        fate
    }

    async fn deliver_late(self: Arc<Self>, request: Request<Full<Bytes>>, delay: Duration) {
        sleep(delay).await;
        while self.context.with_log(|log| log.severed) {
            sleep(delay).await;
        }
        if self.forward(request).await.is_ok() {
            self.inspect().await;
        }
    }

    async fn forward(&self, request: Request<Full<Bytes>>) -> Answer {
        let (site, net) = (self.context.site(self.to), self.context.nets[self.to as usize].host(RELAY));
        let stream = net.connect(&site.gateways[self.context.draw(site.gateways.len() as u64) as usize]).await?;
        let (mut sender, connection) =
            client::conn::http1::handshake(TokioIo::new(stream)).await.map_err(io::Error::other)?;
        let exchange = async move {
            let (head, body) = sender.send_request(request).await?.into_parts();
            Ok::<_, hyper::Error>(Response::from_parts(head, Full::new(body.collect().await?.to_bytes())))
        };
        // The connection ends when the exchange drops its sender.
        tokio::join!(exchange, connection).0.map_err(io::Error::other)
    }

    /// Checks the receiving site, unless a fault prevents it.
    async fn inspect(&self) {
        // Whole sites have an observer of their own.
        if !self.context.plan.is_whole {
            let _ = timeout(INSPECTION_TIMEOUT, self.context.inspect(self.to)).await;
        }
    }

    async fn wait_out_stall(&self) {
        let until = *self.stalled_until.lock();
        sleep_until(until).await;
    }
}
