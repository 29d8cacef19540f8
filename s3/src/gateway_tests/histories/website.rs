//! Compares the website port with anonymous requests to the S3 port.
//!
//! Each bucket is a website whose index documents are its objects, and whose error document is one of them. So there
//! are four ways to reach an object: by its key, by its directory, by the redirect to that, and by an error.

use super::{
    credentials::ANONYMOUS,
    history::History,
    probes::Probe,
    properties::Property,
    steps::{BUCKETS, Name, OBJECTS, Place},
};

pub(super) const OPERATION: Name = "GetWebsitePage";
pub(super) const CONFIGURATION: &str = "<WebsiteConfiguration><IndexDocument><Suffix>file</Suffix></IndexDocument>\
    <ErrorDocument><Key>b/file</Key></ErrorDocument></WebsiteConfiguration>";
const ERROR_KEY: Name = "b/file";

impl History {
    pub(super) async fn check_websites(&mut self) {
        for bucket in BUCKETS {
            for key in OBJECTS {
                self.check_page(Place { bucket, key: Some(key) }, key).await;
            }
        }
    }

    async fn check_page(&mut self, place: Place, key: Name) {
        let is_public = self.send(ANONYMOUS, Probe::reading(place)).await.status == 200;
        let directory = key.trim_end_matches("/file");
        let mut ways = vec![(format!("/{key}"), 200), (format!("/{directory}/"), 200)];
        ways.push((format!("/{directory}"), 302));
        let mut reached = Vec::new();
        for (path, status) in ways {
            let answer = self.cluster.visit(place.bucket, &format!("GET {path}"), &[]).await;
            reached.push((path, answer.status == status));
        }
        if key == ERROR_KEY {
            let answer = self.cluster.visit(place.bucket, "GET /missing", &[]).await;
            // No object is HTML, unlike the gateway's own error page.
            let is_object = !answer.headers["content-type"].as_bytes().starts_with(b"text/html");
            reached.push(("/missing".to_owned(), is_object));
        }
        for (path, is_served) in reached {
            self.outcome.answers.insert((OPERATION, is_served));
            self.require(Property::Website, is_served == is_public, || {
                format!("{place:?} is public: {is_public}, and served for {path}: {is_served}")
            });
        }
    }
}
