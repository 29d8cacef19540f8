//! Interfaces of earlier releases.
