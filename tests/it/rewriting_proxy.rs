//! A proxy for requests without bodies, which lets a test rewrite responses.

use std::{
    io::{self, BufRead, BufReader, Write},
    net::{TcpListener, TcpStream},
    sync::Arc,
    thread,
};

/// Maps a request line and the server's whole response to the response that the client gets.
type Rewrite = dyn Fn(&str, String) -> String + Send + Sync;

/// Returns the URL of a new proxy for the server at `host`.
pub fn start(
    host: &str,
    rewrite: impl Fn(&str, String) -> String + Send + Sync + 'static,
) -> String {
    start_refusing(host, |_| None, rewrite)
}

/// `refuse` gets a request's head, and may respond in the server's place.
pub fn start_refusing(
    host: &str,
    refuse: fn(&str) -> Option<String>,
    rewrite: impl Fn(&str, String) -> String + Send + Sync + 'static,
) -> String {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("http://{}", listener.local_addr().unwrap());
    let shared = Arc::new((host.to_owned(), rewrite));
    thread::spawn(move || {
        for client in listener.incoming().flatten() {
            let shared = shared.clone();
            thread::spawn(move || forward(client, &shared.0, refuse, &shared.1));
        }
    });
    url
}

fn forward(
    mut client: TcpStream,
    source: &str,
    refuse: fn(&str) -> Option<String>,
    rewrite: &Rewrite,
) -> io::Result<()> {
    let lines = BufReader::new(&client).lines().map_while(Result::ok);
    let head: Vec<String> = lines.take_while(|line| !line.is_empty()).collect();
    let Some(request) = head.first() else { return Ok(()) };
    if let Some(refusal) = refuse(&head.join("\n")) {
        return client.write_all(refusal.as_bytes());
    }
    let mut source = TcpStream::connect(source)?;
    source.write_all((head.join("\r\n") + "\r\nconnection: close\r\n\r\n").as_bytes())?;
    client.write_all(rewrite(request, io::read_to_string(source)?).as_bytes())
}

pub fn bare(status: &str) -> String {
    format!("HTTP/1.1 {status}\r\nconnection: close\r\ncontent-length: 0\r\n\r\n")
}
