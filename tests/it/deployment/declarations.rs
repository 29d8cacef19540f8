//! `dulse s3 apply` brings buckets, users and policies to a declared state.

use std::fs;

use reqwest::Method;
use serde_json::json;
use tempfile::TempDir;

use super::LIMIT;
use crate::{
    harness::{Server, eventually},
    http::get,
    s3_client::{Caller, s3},
};

/// The example of the manual.
fn example() -> &'static str {
    let page = include_str!("../../../docs/reference/s3-apply.md");
    page.split_once("```toml\n").unwrap().1.split_once("```").unwrap().0
}

struct Site(Server, TempDir);

impl Site {
    fn start() -> Self {
        let site = Self(Server::builder().start(), tempfile::tempdir().unwrap());
        site.set_secret("first-secret");
        site
    }

    fn set_secret(&self, secret: &str) -> Caller {
        fs::write(self.1.path().join("app.secret"), format!("{secret}\r\n")).unwrap();
        Caller::new(&self.0, &json!({ "access_key": "app", "secret_key": secret }))
    }

    fn apply(&self, name: &str, text: &str, flags: &[&str]) -> Result<String, String> {
        let file = self.1.path().join(name);
        fs::write(&file, text).unwrap();
        let (is_done, output) = s3(&self.0, &[&["apply", file.to_str().unwrap()], flags].concat());
        if is_done { Ok(output) } else { Err(output) }
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_declaration_is_applied_once_and_follows_its_file() {
    let site = Site::start();
    let root = Caller::of(&site.0);
    let app = site.set_secret("first-secret");
    let preview = site.apply("s3.toml", example(), &["--dry-run"]).unwrap();
    assert_eq!(root.get("/photos").status, 404);
    assert!(preview.starts_with(&site.apply("s3.toml", example(), &[]).unwrap()));
    assert!(s3(&site.0, &["set-quota", "photos", "--size=500GB", "--versions=9"]).0);
    let repeated = site.apply("s3.toml", &example().replace('\n', "\r\n"), &[]).unwrap();
    assert_eq!(
        repeated,
        "user app: unchanged\nbucket photos: unchanged\nbucket backups: unchanged\n"
    );

    assert!(app.put("/photos/public/a", b"data".to_vec()).header("x-amz-version-id").is_some());
    let public = format!("{}/photos/public/a", site.0.s3_url());
    assert_eq!(get(&public).text(), "data");
    app.put("/backups/app/a", Vec::new());
    assert_eq!(app.send(Method::PUT, "/backups/other", &[], Vec::new()).status, 403);
    assert!(root.get("/backups?object-lock=").text().contains("Enabled"));
    assert!(s3(&site.0, &["usage", "photos"]).1.contains("500"));

    let bare = site.apply("s3.json", r#"{"buckets": [{"name": "photos"}]}"#, &[]).unwrap();
    assert_eq!(bare, "bucket photos: remove policy\n");
    let renewed = site.set_secret("second-secret");
    let narrower = json!({
        "buckets": [{ "name": "photos", "policy": "", "quota": "" }],
        "users": [{ "name": "app", "secret-key-file": "app.secret", "policies": {} }],
    });
    site.apply("s3.json", &narrower.to_string(), &[]).unwrap();
    eventually("the new secret", LIMIT, || {
        (renewed.get("/photos/public/a").status == 200).then_some(())
    });
    assert_eq!(renewed.send(Method::PUT, "/backups/app/b", &[], Vec::new()).status, 403);
    assert_eq!([app.get("/photos/public/a").status, get(&public).status], [403; 2]);
    let keyless = site.apply("s3.json", r#"{"users": [{"name": "app"}]}"#, &[]).unwrap();
    assert!(keyless.contains("undeclared, and kept: key app"), "{keyless}");
}

#[test]
fn a_declaration_with_one_error_changes_nothing() {
    let site = Site::start();
    let root = Caller::of(&site.0);
    let taken = format!(
        "[[users]]\nname = 'b'\nsecret-key-file = 'app.secret'\naccess-key = '{}'",
        root.access_key
    );
    for (addition, error) in [
        ("[[buckets]]\nname = 'No'", "bucket \"No\""),
        ("[[buckets]]\nname = 'photos'", "used twice"),
        ("[[buckets]]\nname = 'abc'\nversoning = true", "unknown field `versoning`"),
        ("[[buckets]]\nname = 'abc'\nquota = 'much'", "invalid size"),
        ("[[buckets]]\nname = 'abc'\npolicy = '{'", "bucket \"abc\""),
        (
            "[[buckets]]\nname = 'abc'\nobject-lock = true\nversioning = false",
            "requires versioning",
        ),
        ("[[users]]\nname = 'a b'", "invalid user name"),
        ("[[users]]\nname = 'b'\nsecret-key = 'hunter2'", "secret-key-file"),
        ("[[users]]\nname = 'b'\nsecret-key-file = 'absent'", "cannot read"),
        (&taken, "belongs to another user"),
    ] {
        let output = site.apply("s3.toml", &format!("{}{addition}", example()), &[]).unwrap_err();
        assert!(output.contains(error) && !output.contains("hunter2"), "{addition}: {output}");
    }
    assert_eq!(root.get("/photos").status, 404);
    assert_eq!(s3(&site.0, &["user", "list"]), (true, String::new()));
}

#[test]
fn a_dry_run_shows_old_and_new_values_and_names_mistakes_in_the_terms_of_its_file() {
    let site = Site::start();
    let file = |filter: &str, right: &str, origin: &str| {
        format!(
            "[[users]]\nname = 'app'\nsecret-key-file = 'app.secret'\npermissions = {{ photos = '{right}' }}\n\
             [[targets]]\nname = 'hook'\nwebhook = '{}/{right}?first-secret'\n\
             [[buckets]]\nname = 'photos'\ncors = [{{ AllowedOrigins = ['{origin}'], AllowedMethods = ['GET'] }}]\n\
             [[buckets.lifecycle]]\nStatus = 'Enabled'\nFilter = {{ Prefix = 'kept/' }}\nExpiration = {{ Days = 9 }}\n\
             [[buckets.lifecycle]]\nStatus = 'Enabled'\nFilter = {{ {filter} }}\nExpiration = {{ Days = 7 }}",
            site.0.s3_url()
        )
    };
    let origin = "https://app.example.com";
    let created = site.apply("s3.toml", &file("Prefix = 'tmp/'", "read", origin), &[]).unwrap();
    assert!(!created.contains("never matches"), "{created}");

    site.set_secret("second-secret");
    let edited = file("", "all", &format!("{origin}/"));
    let preview = site.apply("s3.toml", &edited, &["--dry-run"]).unwrap();
    let has_line = |start: &str, text: &str| {
        preview.lines().any(|line| line.starts_with(start) && line.contains(text))
    };
    assert!(has_line("  - lifecycle:", "Filter = { Prefix = \"tmp/\" }"), "{preview}");
    assert!(has_line("  + lifecycle:", "Days") && !has_line("  +", "tmp/"), "{preview}");
    assert!(
        has_line("  - permissions:", "read") && has_line("  + permissions:", "all"),
        "{preview}"
    );
    assert!(has_line("  - webhook:", "/read?") && has_line("  + webhook:", "/all?"), "{preview}");
    assert!(!preview.contains("kept/") && !preview.contains("-secret"), "{preview}");
    assert!(has_line("", "\"https://app.example.com/\" never matches"), "{preview}");

    let error = site.apply("s3.toml", &file("Prefx = 'tmp/'", "read", origin), &[]).unwrap_err();
    assert!(error.contains("bucket \"photos\": invalid lifecycle rules"), "{error}");
    assert!(error.contains("Filter/Prefx") && !error.contains("XML"), "{error}");
}
