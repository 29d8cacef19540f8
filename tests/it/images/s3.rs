//! Thumbnails of objects, in the buckets whose tag enables them.

use image::{GenericImageView, ImageFormat};
use reqwest::Method;

use super::{picture, size_of};
use crate::{
    http::Answer,
    s3_client::{elements, s3},
    s3_encryption::{KeyFile, SSE_C, SSE_S3, start_with},
    s3_protocol::store::{Pairs, Store, refused},
};

const KEY: &str = "dulse:thumbnails";
const OBJECT: &str = "GET /bucket/a.png";

fn tag(store: &Store, tags: Pairs) -> Answer {
    let xml =
        |(key, value): &(&str, &str)| format!("<Tag><Key>{key}</Key><Value>{value}</Value></Tag>");
    let tags: String = tags.iter().map(xml).collect();
    store.signed(
        "PUT /bucket?tagging=",
        &[],
        &format!("<Tagging><TagSet>{tags}</TagSet></Tagging>"),
    )
}

fn put(store: &Store, headers: Pairs, blue: u8) -> Answer {
    let data = picture(ImageFormat::Png, blue);
    let answer = store.caller.send(Method::PUT, "/bucket/a.png", headers, data);
    assert_eq!(answer.status, 200, "{}", answer.text());
    answer
}

fn enable(store: Store) -> Store {
    assert_eq!(tag(&store, &[(KEY, "40x0  20x20 q60")]).status, 200);
    store
}

fn read(store: &Store, query: &str, headers: Pairs) -> Answer {
    store.signed(&format!("{OBJECT}?{query}"), headers, "")
}

fn blue_of(answer: &Answer) -> u8 {
    assert_eq!(answer.status, 200, "{}", answer.text());
    image::load_from_memory(&answer.body).unwrap().get_pixel(0, 0)[2]
}

#[test]
fn the_tag_decides_which_thumbnails_exist() {
    let store = Store::start();
    put(&store, &[], 0);
    for query in ["width=40", "width=x"] {
        assert_eq!(read(&store, query, &[]).body, picture(ImageFormat::Png, 0));
    }
    for value in ["", "q60", "400", "400x0,200x200", "400x0 q0", "400x0 q101", "-1x5"] {
        assert!(refused(tag(&store, &[(KEY, value)]), 400, "InvalidTag").contains("400x0 200x200"));
    }
    refused(tag(&store, &[("Dulse:Thumbnail", "40x0")]), 400, "InvalidTag");
    let store = enable(store);
    for (query, size) in [
        ("width=40", (40, 20)),
        ("format=webp&quality=60&width=40", (40, 20)),
        ("height=20&quality=75&width=20", (20, 20)),
        ("height=20&mode=fit&width=20", (20, 10)),
    ] {
        assert_eq!(size_of(&read(&store, query, &[])), size, "{query}");
    }
    for (query, reason) in [
        ("width=41", "41x0"),
        ("format=webp", "0x0"),
        ("quality=61&width=40", "q61"),
        ("crop_x2=9&crop_y2=9&width=40", "crop"),
        ("partNumber=1&width=40", "partNumber"),
        ("format=gif&width=40", "jpeg, png or webp"),
    ] {
        let message = refused(read(&store, query, &[]), 400, "InvalidArgument");
        assert!(message.contains(reason), "{query}: {message}");
    }
    store.ok("PUT /bucket/a.png", &[], "text");
    assert!(refused(read(&store, "width=40", &[]), 400, "InvalidRequest").contains("not a JPEG"));
}

#[test]
fn a_thumbnail_has_headers_and_conditions_of_its_own() {
    let store = enable(Store::start());
    let stored = [
        ("cache-control", "max-age=60"),
        ("content-disposition", "inline; filename=Alice.png"),
        ("content-encoding", "Alice"),
        ("content-type", "image/png"),
        ("x-amz-meta-owner", "Alice"),
    ];
    let original = put(&store, &stored, 0).header("etag").unwrap();
    let query = "format=webp&width=40";
    let thumbnail =
        read(&store, query, &[("range", "bytes=0-9"), ("x-amz-checksum-mode", "ENABLED")]);
    assert_eq!(size_of(&thumbnail), (40, 20));
    let all = format!("{:?}", thumbnail.headers);
    assert!(!["Alice", "checksum", "range"].iter().any(|word| all.contains(word)), "{all}");
    assert_eq!(thumbnail.header("content-type").unwrap(), "image/webp");
    assert_eq!(thumbnail.header("cache-control").unwrap(), "max-age=60");
    assert_eq!(thumbnail.header("vary"), store.signed(OBJECT, &[], "").header("vary"));

    let head = store.signed(&format!("HEAD /bucket/a.png?{query}"), &[], "");
    assert_eq!(head.header("content-length").unwrap(), thumbnail.body.len().to_string());
    let etag = head.header("etag").unwrap();
    assert!(etag != original && etag.starts_with(original.trim_end_matches('"')), "{etag}");
    for (query, condition, status) in [
        (query, ("if-none-match", &*etag), 304),
        (query, ("if-none-match", &original), 200),
        (query, ("if-match", &original), 412),
        ("width=40", ("if-none-match", &etag), 200),
    ] {
        assert_eq!(read(&store, query, &[condition]).status, status, "{query}, {condition:?}");
    }
}

#[test]
fn a_cached_thumbnail_needs_the_right_to_read_its_version() {
    let store = enable(Store::start());
    store.enable_versioning();
    let anonymous = || store.unsigned(&format!("{OBJECT}?width=40"), &[], "");
    let first =
        put(&store, &[("x-amz-acl", "public-read")], 10).header("x-amz-version-id").unwrap();
    assert_eq!(blue_of(&anonymous()), 10);
    put(&store, &[], 20);
    assert_eq!(blue_of(&read(&store, "width=40", &[])), 20);
    refused(anonymous(), 403, "AccessDenied");
    assert_eq!(blue_of(&read(&store, &format!("versionId={first}&width=40"), &[])), 10);
    store.ok("DELETE /bucket/a.png", &[], "");
    refused(read(&store, "width=40", &[]), 404, "NoSuchKey");
}

#[test]
fn an_encrypted_object_has_a_thumbnail_for_those_with_its_key() {
    let (keys, _) = KeyFile::with(["default"]);
    let store = enable(start_with(&keys));
    put(&store, SSE_S3, 10);
    assert_eq!(blue_of(&read(&store, "width=40", &[])), 10);
    put(&store, SSE_C, 20);
    assert_eq!(blue_of(&read(&store, "width=40", SSE_C)), 20);
    assert_eq!(read(&store, "width=40", &[]).status, 400);
}

#[test]
fn parameters_can_be_appended_to_a_presigned_url_that_has_none() {
    let store = Store::start();
    put(&store, &[], 0);
    let append = |request, signed: Pairs, appended| {
        store.unsigned(&format!("{}&{appended}", store.presign(request, signed)), &[], "")
    };
    let mismatch = |answer| refused(answer, 403, "SignatureDoesNotMatch");
    for request in [OBJECT, "GET /bucket/missing", "GET /missing/missing"] {
        assert!(mismatch(append(request, &[], "width=40")).contains(KEY));
    }
    assert_eq!(tag(&store, &[(KEY, "40x0 40x40")]).status, 200);
    assert_eq!(size_of(&append(OBJECT, &[], "width=40&format=jpeg")), (40, 20));
    assert_eq!(size_of(&append(OBJECT, &[("width", "40")], "")), (40, 20));
    let typed = append(OBJECT, &[("response-content-type", "image/png")], "width=40&format=webp");
    assert_eq!(typed.header("content-type").unwrap(), "image/webp");
    assert_eq!(append("HEAD /bucket/a.png", &[], "width=40").status, 200);
    refused(append("GET /bucket/missing", &[], "width=40"), 404, "NoSuchKey");
    mismatch(append(OBJECT, &[("width", "40")], "height=40"));
    mismatch(append(OBJECT, &[], "width=40&response-content-type=text/html"));
    mismatch(append("PUT /bucket/a.png", &[], "width=40"));
}

#[test]
fn a_declaration_changes_only_its_tag() {
    let store = Store::start();
    assert_eq!(tag(&store, &[("team", "web")]).status, 200);
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("s3.toml");
    let apply = |line: &str| {
        std::fs::write(&path, format!("[[buckets]]\nname = 'bucket'\n{line}")).unwrap();
        let (_, output) = s3(&store.server, &["apply", path.to_str().unwrap()]);
        (output, elements(&store.text("/bucket?tagging="), "Value").join(", "))
    };
    for (line, report, values) in [
        ("thumbnails = '40x0'", "set thumbnails", "web, 40x0"),
        ("thumbnails = '40x0'", "unchanged", "web, 40x0"),
        ("thumbnails = '40x0, 9x9'", "separated by spaces", "web, 40x0"),
        ("", "kept: thumbnails", "web, 40x0"),
        ("thumbnails = ''", "set thumbnails", "web"),
    ] {
        let (output, found) = apply(line);
        assert!(output.contains(report) && found == values, "{line}: {output}; {found}");
    }
}
