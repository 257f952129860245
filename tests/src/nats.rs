//! A private `nats-server` process with JetStream on loopback, with its own directory and port.

use std::io::{self, BufRead, BufReader, Write};
use std::net::TcpStream;
use std::process::{Child, Stdio};
use std::time::Duration;

use serde_json::Value;

use crate::cluster::ports::Ports;
use crate::cluster::tool;
use crate::wait;

pub const PROGRAM: &str = "nats-server";
pub const USER: &str = "ann";
const WITHIN: Duration = Duration::from_secs(30);

/// A running or killed server; its streams outlive its process.
pub struct NatsServer {
    directory: tempfile::TempDir,
    ports: Ports,
    password: String,
    child: Option<Child>,
}

impl NatsServer {
    /// Starts a server that [`USER`] can log in to. `extra` is added to its configuration file.
    pub async fn start(password: &str, extra: &str) -> io::Result<Self> {
        let (directory, ports) = (tempfile::tempdir()?, Ports::take()?);
        let mut server = Self { directory, ports, password: password.to_owned(), child: None };
        let login = format!("authorization {{ user: {USER:?}, password: {password:?}, timeout: 30 }}");
        let config = format!("listen: {:?}\njetstream {{ store_dir: data }}\n{login}\n{extra}\n", server.address());
        std::fs::write(server.directory.path().join("nats.conf"), config)?;
        server.restart().await?;
        Ok(server)
    }

    pub fn address(&self) -> String {
        format!("127.0.0.1:{}", self.ports.of(0).peer)
    }

    /// Kills the server with `SIGKILL`.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("the process is this test's own");
            child.wait().expect("it has ended");
        }
    }

    /// Starts the server on the same port and data.
    pub async fn restart(&mut self) -> io::Result<()> {
        let mut command = tool::command(PROGRAM);
        command.args(["--config", "nats.conf", "--log", "log"]).current_dir(self.directory.path());
        self.child = Some(command.stdin(Stdio::null()).spawn()?);
        let probe = async || self.jetstream("INFO", "").map(drop).map_err(|error| error.to_string());
        wait::until("nats-server", WITHIN, probe).await.map_err(io::Error::other)
    }

    /// Calls the JetStream API, for example `STREAM.CREATE.NAME`.
    pub fn jetstream(&self, call: &str, body: &str) -> io::Result<Value> {
        let mut stream = TcpStream::connect(self.address())?;
        stream.set_read_timeout(Some(WITHIN))?;
        let mut lines = BufReader::new(stream.try_clone()?).lines();
        let _info = lines.next().transpose()?;
        let login = format!(r#"CONNECT {{"verbose":false,"user":{USER:?},"pass":{:?}}}"#, self.password);
        let request = format!("{login}\r\nSUB reply 1\r\nPUB $JS.API.{call} reply {}\r\n{body}\r\n", body.len());
        stream.write_all(request.as_bytes())?;
        for line in lines {
            if let Ok(response) = serde_json::from_str(&line?) {
                return Ok(response);
            }
        }
        Err(io::ErrorKind::UnexpectedEof.into())
    }
}

impl Drop for NatsServer {
    fn drop(&mut self) {
        self.kill();
    }
}
