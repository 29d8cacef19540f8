//! Reading one part of a multipart object by its number.

use dulse_s3_store::data::part_location::locate_part;

use super::{counting::CountingCatalog, *};

#[test]
fn a_part_is_located_without_the_rows_of_the_others() {
    let cluster = Simulation::new(UNVERSIONED);
    // The parts have one to three needles, which span many manifests. The last part is empty.
    let bodies: Vec<String> =
        (1..=40).map(|n| "x".repeat(n * 7 % 20 + usize::from(n < 40))).collect();
    let bodies: Vec<&str> = bodies.iter().map(String::as_str).collect();
    for has_gaps in [false, true] {
        let Operation::Complete { upload, mut parts } = cluster.upload_parts(A, &bodies) else {
            unreachable!()
        };
        parts.retain(|number, _| !has_gaps || number % 3 != 1);
        let complete = Operation::Complete { upload: upload.clone(), parts: parts.clone() };
        cluster.change(A, complete).unwrap();
        let object = cluster.object(A);
        let (catalog, store) = CountingCatalog::start(&cluster);
        let storage = cluster.storage().with_store(store);
        let locate = |number| finish(locate_part(&storage, &object, None, number)).map(|it| it.0);
        let mut start = 0;
        for number in 1..=41 {
            if let Some(body) = parts.get(&number) {
                let end = start + body.len() as u64;
                assert_eq!(locate(number), Ok(start..end), "part {number}");
                assert_eq!(catalog.take_costs().rows_read, 1);
                start = end;
            } else {
                assert!(matches!(locate(number), Err(Error::InvalidPart { .. })), "part {number}");
                assert!(catalog.take_costs().rows_read <= 2);
            }
        }

        // A lost row does not shift the later parts.
        let third = locate(3);
        cluster.write_rows(vec![(keys::part(&upload, 2), None)]);
        assert_eq!(locate(3), third);
        assert_eq!(locate(2).unwrap_err().is_corruption(), !has_gaps);
    }
}
