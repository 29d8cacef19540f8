//! Turns a client's bytes into text.

/// The maximum number of bytes of client input that an error message quotes.
const EXCERPT_BYTES: usize = 100;

/// The first bytes of client input as text, for quoting in an error message.
pub fn excerpt(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(EXCERPT_BYTES)]).into_owned()
}

pub fn latin1(bytes: &[u8]) -> String {
    bytes.iter().copied().map(char::from).collect()
}
