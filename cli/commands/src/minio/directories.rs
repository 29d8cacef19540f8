//! Expands the ranges, such as `{1...4}`, in MinIO's list of data directories.

/// The maximum number of data directories, which is more than a machine has disks.
const MAX_DIRS: usize = 256;

/// Expands each range, such as `{1...4}`, in `patterns`, and returns the resulting directories.
pub(super) fn expand(patterns: &[String]) -> Result<Vec<String>, String> {
    let mut dirs = Vec::new();
    let mut pending = patterns.to_vec();
    pending.reverse();
    while let Some(pattern) = pending.pop() {
        if pattern.contains("://") {
            return Err(format!(
                "{pattern} is a drive of a distributed MinIO: give each server its own directories, \
                 and join the servers with --peers and --cluster-secret-file"
            ));
        }
        match split_range(&pattern) {
            Some((before, numbers, after)) => {
                pending
                    .extend(numbers.iter().rev().map(|number| format!("{before}{number}{after}")));
            }
            None => dirs.push(pattern),
        }
        if dirs.len() + pending.len() > MAX_DIRS {
            return Err(format!("a server can have at most {MAX_DIRS} data directories"));
        }
    }
    Ok(dirs)
}

/// Splits `pattern` at its first range into the text before, the range's numbers, and the text
/// after. `{01...12}` keeps its leading zeros. None if there is no valid range.
fn split_range(pattern: &str) -> Option<(&str, Vec<String>, &str)> {
    let (before, rest) = pattern.split_once('{')?;
    let (range, after) = rest.split_once('}')?;
    let (first, last) = range.split_once("...")?;
    let width = if first.starts_with('0') { last.len() } else { 0 };
    let numbers = first.parse::<u32>().ok()?..=last.parse().ok()?;
    let numbers: Vec<_> =
        numbers.take(MAX_DIRS + 1).map(|number| format!("{number:0width$}")).collect();
    (!numbers.is_empty()).then_some((before, numbers, after))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expanded(pattern: &str) -> Result<String, String> {
        expand(&[pattern.to_owned(), "/z".to_owned()]).map(|dirs| dirs.join(" "))
    }

    #[test]
    fn ranges_are_expanded_in_order() {
        assert_eq!(expanded("/d{9...10}").unwrap(), "/d9 /d10 /z");
        assert_eq!(expanded("/d{09...10}").unwrap(), "/d09 /d10 /z");
        assert_eq!(expanded("/{1...2}/{1...2}").unwrap(), "/1/1 /1/2 /2/1 /2/2 /z");
    }

    #[test]
    fn remote_drives_and_huge_ranges_are_refused() {
        assert!(expanded("http://minio{1...4}/data").unwrap_err().contains("--peers"));
        assert!(expanded("/d{1...4000000000}").unwrap_err().contains("at most 256"));
    }
}
