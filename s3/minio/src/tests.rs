//! The reader's limits, and its behaviour on damaged and hostile files. `tests/it` reads a real MinIO's.

use std::{fs, path::Path, sync::Arc};

use proptest::{collection::vec, prelude::*, sample::Index};
use rmpv::Value;
use twox_hash::XxHash64;

use crate::{
    BucketSettings, Entry, Error, KmsKey, Result, Version, Walk, checksums, content, drive,
    msgpack, server_config, xl_meta,
};

const DATA: &[u8] = b"three blocks of data";
const BLOCK_BYTES: usize = 8;

fn encoded(values: &[Value]) -> Vec<u8> {
    let mut bytes = Vec::new();
    values.iter().for_each(|value| rmpv::encode::write_value(&mut bytes, value).unwrap());
    bytes
}

fn map(fields: &[(&str, Value)]) -> Value {
    Value::Map(fields.iter().map(|(name, value)| ((*name).into(), value.clone())).collect())
}

fn fields() -> Vec<(&'static str, Value)> {
    vec![
        ("ID", vec![0_u8; 16].into()),
        ("DDir", vec![7_u8; 16].into()),
        ("EcM", 1.into()),
        ("EcN", 0.into()),
        ("EcBSize", BLOCK_BYTES.into()),
        ("CSumAlgo", 1.into()),
        ("PartNums", Value::Array(vec![1.into()])),
        ("PartSizes", Value::Array(vec![DATA.len().into()])),
        ("Size", DATA.len().into()),
        ("MTime", 5.into()),
        ("MetaSys", map(&[("x-minio-internal-crc", vec![0x48_u8, 1, 2, 3, 4, 1].into())])),
        ("MetaUsr", map(&[("etag", "e".into())])),
    ]
}

/// Those of one version, in which `changes` hide the usual fields.
fn records(changes: &[(&'static str, Value)]) -> Vec<u8> {
    let record = map(&[("Type", 1.into()), ("V2Obj", map(&[changes, &fields()].concat()))]);
    encoded(&[3.into(), 3.into(), 1.into(), vec![0_u8].into(), encoded(&[record]).into()])
}

fn with_hashes(data: &[u8]) -> Vec<u8> {
    let with_hash = |block| [content::hash(block).as_flattened(), block].concat();
    data.chunks(BLOCK_BYTES).flat_map(with_hash).collect()
}

/// With a valid checksum, and inline data.
fn file(records: &[u8]) -> Vec<u8> {
    let data = with_hashes(DATA);
    let checksum = XxHash64::oneshot(0, records) as u32;
    let values = [records.into(), checksum.into(), 1.into(), map(&[("null", data.into())])];
    [b"XL2 \x01\0\x03\0".to_vec(), encoded(&values)].concat()
}

fn parse(file: &[u8]) -> Result<Vec<Version>> {
    xl_meta::parse(file, &Arc::from(Path::new("key")))
}

fn stored(file: &[u8]) -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    fs::write(dir.path().join("xl.meta"), file).unwrap();
    dir
}

/// The bytes of each version.
fn read(file: &[u8]) -> Result<Vec<Vec<u8>>> {
    parse(file)?;
    let dir = stored(file);
    let contents = xl_meta::read(dir.path())?.into_iter().filter_map(|version| version.content);
    contents.map(|it| Ok(it.read(0..it.size()).collect::<Result<Vec<_>>>()?.concat())).collect()
}

#[test]
fn every_range_has_its_bytes() {
    let dir = stored(&file(&records(&[])));
    let content = xl_meta::read(dir.path()).unwrap().remove(0).content.unwrap();
    for end in 0..=DATA.len() {
        for start in 0..=end {
            let blocks = content.read(start as u64..end as u64);
            assert_eq!(blocks.flat_map(Result::unwrap).collect::<Vec<_>>(), DATA[start..end]);
        }
    }
}

#[test]
fn a_part_file_takes_precedence_over_inline_data_without_the_mark() {
    let dir = stored(&file(&records(&[])));
    let newer = DATA.to_ascii_uppercase();
    let parts = "07070707-0707-0707-0707-070707070707";
    fs::create_dir(dir.path().join(parts)).unwrap();
    fs::write(dir.path().join(parts).join("part.1"), with_hashes(&newer)).unwrap();
    let content = xl_meta::read(dir.path()).unwrap().remove(0).content.unwrap();
    assert_eq!(content.read(0..content.size()).flat_map(Result::unwrap).collect::<Vec<_>>(), newer);
}

#[test]
fn keys_are_visited_in_order_also_beneath_another_key() {
    let root = tempfile::tempdir().unwrap();
    for name in ["a0", "a/b", "a__XLDIR__", "a-b/c", "a", "a.b__XLDIR__"] {
        fs::create_dir_all(root.path().join(name)).unwrap();
        fs::write(root.path().join(name).join("xl.meta"), file(&records(&[]))).unwrap();
    }
    let keys = Walk::new(root.path().to_owned()).map(|entry| match entry {
        Entry::Key(key, Ok(_)) => key,
        other => panic!("{other:?}"),
    });
    assert_eq!(keys.collect::<Vec<_>>(), ["a", "a-b/c", "a.b/", "a/", "a/b", "a0"]);
}

#[test]
fn a_version_that_awaits_its_removal_is_left_out() {
    let pending = map(&[("x-minio-internal-purgestatus", "arn=PENDING;".into())]);
    assert_eq!(parse(&file(&records(&[("MetaSys", pending)]))), Ok(Vec::new()));
}

#[test]
fn size_and_depth_are_limited() {
    let refusal = |name, value| parse(&file(&records(&[(name, value)]))).unwrap_err().to_string();
    let nested = (0..20).fold(Value::Nil, |inner, _| Value::Array(vec![inner]));
    assert!(refusal("Other", nested).contains("depth"));
    assert!(refusal("Other", vec![0_u8; msgpack::MAX_RECORD_BYTES].into()).contains("2 MiB"));
    assert!(refusal("EcBSize", u64::MAX.into()).contains("blocks"));
    let many = file(&encoded(&[3.into(), 3.into(), u64::MAX.into()]));
    assert!(parse(&many).unwrap_err().to_string().contains("250000 versions"));

    let dir = tempfile::tempdir().unwrap();
    let huge = fs::File::create(dir.path().join("xl.meta")).unwrap();
    huge.set_len(xl_meta::MAX_FILE_BYTES + 1).unwrap();
    assert!(xl_meta::read(dir.path()).unwrap_err().to_string().contains("256 MiB"));
}

#[test]
fn a_link_to_a_directory_is_not_followed() {
    let root = tempfile::tempdir().unwrap();
    std::os::unix::fs::symlink(root.path(), root.path().join("loop")).unwrap();
    let found: Vec<_> = Walk::new(root.path().to_owned()).collect();
    assert!(matches!(found[..], [Entry::Key(_, Err(Error::Unsupported(_)))]), "{found:?}");
}

const CONFIG: &[u8] = br#"{
    "api": {"_": [{"key": "root_access", "value": "off"}]},
    "notify_webhook": {"_": [{"key": "endpoint", "value": ""}], "a": [{"key": "endpoint", "value": "u"}]}
}"#;

#[test]
fn only_the_server_settings_in_use_are_named() {
    let found = server_config::parse(CONFIG).unwrap();
    let found: Vec<_> = found.iter().map(|it| (&*it.name, it.restricts_access)).collect();
    assert_eq!(found, [("api", true), ("notify_webhook:a", false)]);
}

fn damaged(sample: Vec<u8>) -> impl Strategy<Value = Vec<u8>> {
    let byte = prop_oneof![any::<u8>(), 0xc0..=0xdf_u8, Just(0), Just(255)];
    let cut = proptest::option::weighted(0.1, any::<Index>());
    (vec((any::<Index>(), byte), 0..4), cut).prop_map(move |(changes, cut)| {
        let mut bytes = sample.clone();
        changes.iter().for_each(|(position, byte)| *position.get_mut(&mut bytes) = *byte);
        bytes.truncate(cut.map_or(bytes.len(), |position| position.index(bytes.len())));
        bytes
    })
}

fn any_value() -> impl Strategy<Value = Value> {
    let scalar = prop_oneof![
        Just(Value::Nil),
        (0..32_u64).prop_map(Value::from),
        (any::<u64>(), 0..64).prop_map(|(number, shift)| Value::from(number >> shift)),
        any::<i64>().prop_map(Value::from),
        vec(any::<u8>(), 0..20).prop_map(Value::from),
    ];
    scalar.prop_recursive(10, 32, 3, |inner| {
        prop_oneof![
            vec(inner.clone(), 0..4).prop_map(Value::Array),
            vec((inner.clone(), inner), 0..3).prop_map(Value::Map),
        ]
    })
}

fn bucket_record() -> Vec<u8> {
    let record = map(&[("Created", Value::Ext(5, vec![0; 12])), ("PolicyConfigJSON", "{}".into())]);
    [vec![1, 0, 1, 0], encoded(&[record])].concat()
}

proptest! {
    #[test]
    fn fuzz_a_damaged_file_is_refused_or_read_unchanged(bytes in damaged(file(&records(&[])))) {
        let intact = file(&records(&[]));
        match read(&bytes) {
            Ok(contents) => {
                prop_assert_eq!(contents, [DATA]);
                prop_assert_eq!(parse(&bytes), parse(&intact));
            }
            Err(_) => prop_assert_ne!(bytes, intact),
        }
    }

    #[test]
    fn fuzz_records_with_a_valid_checksum_give_only_verified_bytes(
        records in prop_oneof![
            damaged(records(&[])),
            vec((any::<Index>(), any_value()), 1..4).prop_map(|changes| {
                let named = |(field, value): (Index, Value)| (field.get(&fields()).0, value);
                records(&changes.into_iter().map(named).collect::<Vec<_>>())
            }),
        ],
    ) {
        for bytes in read(&file(&records)).unwrap_or_default() {
            prop_assert!(bytes.chunks(BLOCK_BYTES).all(|it| DATA.chunks(BLOCK_BYTES).any(|block| block == it)));
        }
    }

    #[test]
    fn fuzz_no_document_gives_more_than_it_contains(
        bytes in prop_oneof![damaged(bucket_record()), damaged(CONFIG.to_vec()), vec(any::<u8>(), 0..80)],
    ) {
        let documents = BucketSettings::parse(&bytes).unwrap_or_default().documents;
        prop_assert!(documents.values().map(Vec::len).sum::<usize>() <= bytes.len());
        prop_assert!(checksums::parse(&bytes).len() <= bytes.len() / 5);
        prop_assert!(server_config::parse(&bytes).unwrap_or_default().len() <= 3);
        prop_assert!(drive::check_format(&bytes).is_err());
        let key = KmsKey { name: String::new(), secret: [0; 32] };
        prop_assert_eq!(key.decrypt(&bytes, ".minio.sys/config"), None);
    }
}
