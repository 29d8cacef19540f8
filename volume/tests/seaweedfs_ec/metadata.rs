//! Layouts, deletes, and missing or contradictory metadata.

use dulse_volume::format::OffsetWidth;

use crate::fixture::{Fixture, OUT, PLAIN, SERVERS, Spec, output, path};

/// The lengths range from one small row to two large ones, and include small rows that add up to a
/// large one.
#[test]
fn both_layouts_import_at_any_length_whatever_the_vif_files_record() {
    for needles in 3..=70 {
        for (is_uniform, recorded) in
            [true, false].into_iter().flat_map(|u| [0, 1, 2].map(|r| (u, r)))
        {
            let width = if needles % 2 == 0 { OffsetWidth::Four } else { OffsetWidth::Five };
            let fixture = Fixture::new(Spec { needles, is_uniform, width, ..PLAIN });
            fixture.remove_shards([0, 1 + needles as usize % 13]);
            match recorded {
                0 => fixture.remove_everywhere("vif"),
                1 => (0..SERVERS).for_each(|server| {
                    fixture.edit_vif(server, |vif| vif["datFileSize"] = "0".into());
                }),
                _ => {}
            }
            assert_eq!(fixture.assert_imports(), "");
        }
    }
}

#[test]
fn other_shard_counts_are_read_from_the_vif_or_the_checksums() {
    for shards in [(1, 1), (3, 2), (6, 3), (20, 12)] {
        for has_checksums in [false, true] {
            let fixture = Fixture::new(Spec { shards, has_checksums, is_uniform: false, ..PLAIN });
            fixture.remove_shards(0..shards.1);
            if has_checksums {
                fixture.remove_everywhere("vif");
            }
            fixture.assert_imports();
        }
    }
}

#[test]
fn unknown_shard_counts_are_an_error() {
    let fixture = Fixture::new(Spec { shards: (6, 3), ..PLAIN });
    fixture.remove_everywhere("vif");
    fixture.assert_fails("restore the .vif file if the volume is not encoded 10+4");
    let fixture = Fixture::new(Spec { shards: (12, 2), ..PLAIN });
    fixture.remove_everywhere("vif");
    fixture.assert_fails("shards");
}

#[test]
fn the_deletes_of_every_index_and_journal_are_applied() {
    for width in [OffsetWidth::Four, OffsetWidth::Five] {
        let mut fixture = Fixture::new(Spec { width, ..PLAIN });
        for server in 0..SERVERS {
            fixture.delete_in_journal(server, 10 + server as u64);
            fixture.delete_in_index(server, 20 + server as u64);
            fixture.delete_in_journal(server, 60);
        }
        fixture.delete_in_index(1, 2);
        assert_eq!(fixture.run(OUT, false).unwrap().deleted_needles, 8);
        fixture.assert_output();
    }
}

#[test]
fn a_volume_without_live_needles_is_imported_empty() {
    let mut fixture = Fixture::new(PLAIN);
    (1..=PLAIN.needles).for_each(|key| fixture.delete_in_journal(0, key));
    assert!(fixture.assert_imports().contains("deletes 1 keys that are not in the index"));
    assert_eq!(fixture.disk.contents(&output("idx")), Some(Vec::new()));
}

#[test]
fn truncated_copies_still_contribute_their_deletes() {
    let mut fixture = Fixture::new(PLAIN);
    fixture.delete_in_index(0, 4);
    fixture.edit(&path(0, "ecx"), |index| index.truncate(100));
    fixture.edit(&path(1, "ecx"), Vec::clear);
    fixture.delete_in_journal(2, 5);
    fixture.edit(&path(2, "ecj"), |journal| journal.extend([0; 3]));
    let warnings = fixture.assert_imports();
    assert!(warnings.contains("/server0/pics_7.ecx is truncated"), "{warnings}");
    assert!(warnings.contains("incomplete last entry of /server2/pics_7.ecj"), "{warnings}");
}

#[test]
fn an_index_that_is_truncated_everywhere_or_missing_is_not_taken_for_deletes() {
    let fixture = Fixture::new(PLAIN);
    let truncate = |len| {
        (0..SERVERS).for_each(|server| fixture.edit(&path(server, "ecx"), |ecx| ecx.truncate(len)));
    };
    truncate(50 * 16);
    fixture.assert_fails("9 needles that are not in the .ecx file");
    truncate(50 * 16 - 1);
    fixture.assert_fails("truncated or corrupt");
    truncate(0);
    fixture.assert_fails("59 needles that are not in the .ecx file");
    fixture.remove_everywhere("ecx");
    fixture.assert_fails("no directory contains pics_7.ecx");
}

#[test]
fn files_of_different_encodings_are_rejected() {
    let fixture = Fixture::new(PLAIN);
    fixture.edit_vif(2, |vif| vif["ecShardConfig"]["encodeTsNs"] = "2".into());
    fixture.assert_fails("/server0/pics_7.vif and /server2/pics_7.vif disagree on encodeTsNs");
    fixture.remove_everywhere("vif");
    fixture.edit(&path(1, "ecx"), |index| index[16 + 11] ^= 1);
    fixture.assert_fails("/server1/pics_7.ecx disagree on the index entries");
}

#[test]
fn corrupt_metadata_files_are_ignored_with_a_warning() {
    let fixture = Fixture::new(Spec { has_checksums: true, ..PLAIN });
    fixture.edit(&path(0, "vif"), |text| text.truncate(20));
    fixture.edit(&path(1, "ecsum"), |file| file[40] ^= 1);
    let warnings = fixture.assert_imports();
    assert!(warnings.contains("ignoring /server0/pics_7.vif"), "{warnings}");
    assert!(warnings.contains("ignoring /server1/pics_7.ecsum"), "{warnings}");
}

#[test]
fn impossible_values_in_the_vif_are_errors() {
    for (field, value, words) in [
        ("/datFileSize", u64::MAX, "out of range"),
        ("/datFileSize", 1 << 40, "no shard has the recorded length"),
        ("/ecShardConfig/blockSize", 100, "out of range"),
        ("/ecShardConfig/dataShards", 40, "invalid erasure code 40+4"),
        ("/ecShardConfig/parityShards", 0, "invalid erasure code 10+0"),
    ] {
        let fixture = Fixture::new(PLAIN);
        for server in 0..SERVERS {
            fixture.edit_vif(server, |vif| *vif.pointer_mut(field).unwrap() = value.into());
        }
        fixture.assert_fails(words);
    }
}
