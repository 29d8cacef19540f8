//! One test for each action that meets damage. Its cluster has a volume for each kind of damage,
//! which is on the first server.

use dulse_volume::disk::simulated::BAD_SECTOR_BYTES;

use super::{
    cluster::{Cluster, Progress},
    commands::Outcome,
    damage::{
        Damage,
        Kind::{self, BadSectors, Garbage, Zeros},
        ROT_BYTES,
    },
    server::Ending,
    volume::{DELETED_KEYS, SMALL_KEYS, Volume},
};
use Place::{DeletedFiles, Index, LastSector, Sidecar, SmallFiles, StubHeader, Superblock, Vif};

/// The server with the worn disk. It has the primary of every volume.
const WORN: usize = 0;
/// The server with the second replicas.
const OTHER: usize = 1;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Place {
    Superblock,
    SmallFiles,
    DeletedFiles,
    LastSector,
    /// All of `.idx`, which has only one sector.
    Index,
    Vif,
    Sidecar,
    StubHeader,
}

/// The number of replicas of a volume, and its damage.
type Case = (usize, Place, Kind);

/// A cluster with a volume for each case.
struct Fixture {
    cluster: Cluster,
    volumes: Vec<Volume>,
    cases: Vec<Case>,
}

impl Fixture {
    /// Creates the volumes without their damage, and then adds two empty servers.
    fn new(cases: &[Case]) -> Self {
        let mut cluster = Cluster::start(2, 0);
        let create = |(case, id): (&Case, u32)| {
            Volume::create(&cluster, id, case.0, format!("volume {id} {case:?}"))
        };
        let mut volumes: Vec<Volume> = cases.iter().zip(1..).map(create).collect();
        cluster.add_server();
        cluster.add_server();
        for (volume, (_, place, _)) in volumes.iter_mut().zip(cases) {
            // The last sector might have only tombstones.
            if *place == LastSector {
                let data = volume.new_content(500);
                volume.write(&cluster, volume.new_key(), Some(data)).unwrap();
            }
            if *place == StubHeader {
                volume.complete(&cluster, &volume.encode_words()).unwrap();
            }
        }
        Self { cluster, volumes, cases: cases.to_vec() }
    }

    fn damaged(cases: &[Case]) -> Self {
        let mut fixture = Self::new(cases);
        fixture.damage_after(|_| {});
        fixture
    }

    /// Locates the places, runs `action`, and then damages them.
    fn damage_after(&mut self, action: impl FnOnce(&mut Cluster)) {
        let plan = |(volume, (_, place, kind)): (&Volume, &Case)| {
            let members = volume.await_members(&self.cluster).unwrap();
            (members, damage_at(&self.cluster, volume, *place, *kind))
        };
        let plans: Vec<_> = self.volumes.iter().zip(&self.cases).map(plan).collect();
        action(&mut self.cluster);
        for (volume, (members, damage)) in self.volumes.iter_mut().zip(plans) {
            volume.damage(&self.cluster, &members, &damage);
            let hits_files = damage.extension == "dat" && !volume.label.contains("DeletedFiles");
            let loses_files = hits_files && members.len() == 1;
            assert_eq!(!volume.lost.is_empty(), loses_files, "{}", volume.label);
        }
    }

    fn restart_with_damage(&mut self, ending: Ending) {
        self.damage_after(|cluster| cluster.servers[WORN].end(ending));
        self.cluster.servers[WORN].start();
    }

    /// Stops a server for good. The files that only it had intact are lost.
    fn lose(&mut self, server: usize) {
        self.cluster.servers[server].end(Ending::Kill);
        let others = self.cluster.running_servers();
        for volume in &mut self.volumes {
            let gone = volume.intact_keys_on(&self.cluster, &[server]);
            let left = volume.intact_keys_on(&self.cluster, &others);
            volume.lost.extend(gone.difference(&left));
        }
    }

    /// Uploads a file to each volume, and deletes one.
    fn write(&mut self) {
        for volume in &mut self.volumes {
            if !volume.is_coded(&self.cluster) {
                let data = volume.new_content(3000);
                volume.write(&self.cluster, volume.new_key(), Some(data)).unwrap();
            }
            volume.write(&self.cluster, 90, None).unwrap();
        }
    }

    fn verify(&self) {
        for volume in &self.volumes {
            volume.verify(&self.cluster).unwrap();
        }
    }

    /// Drains the worn server, and stops it. Returns what the command printed.
    fn drain(&mut self) -> String {
        let text = self.volumes[0].drain(&self.cluster, WORN).unwrap();
        self.cluster.servers[WORN].end(Ending::Stop);
        text
    }
}

fn damage_at(cluster: &Cluster, volume: &Volume, place: Place, kind: Kind) -> Damage {
    let first_sector_of = |key: u64| {
        let dat = volume.dat(cluster, WORN);
        let record = dat.records.iter().find(|record| record.key == key).unwrap();
        record.range.start.next_multiple_of(BAD_SECTOR_BYTES)
    };
    let last_sector = || {
        let last = volume.size_bytes(cluster, WORN).unwrap() - 1;
        last - last % BAD_SECTOR_BYTES
    };
    let (extension, start) = match place {
        Superblock | StubHeader => ("dat", 0),
        SmallFiles => ("dat", first_sector_of(SMALL_KEYS.start)),
        DeletedFiles => ("dat", first_sector_of(DELETED_KEYS.start)),
        LastSector => ("dat", last_sector()),
        Index => ("idx", 0),
        Vif => ("vif", 0),
        Sidecar => ("dulse", 0),
    };
    let len = if kind == BadSectors { BAD_SECTOR_BYTES } else { ROT_BYTES };
    Damage { server: WORN, extension, kind, range: start..start + len }
}

/// Each of these kinds of damage, in a volume with two replicas and in one with one.
fn with_two_and_one(damages: &[(Place, Kind)]) -> Vec<Case> {
    damages.iter().flat_map(|(place, kind)| [(2, *place, *kind), (1, *place, *kind)]).collect()
}

#[test]
#[ignore = "scenario"]
fn scenario_a_lost_replica_is_replaced_from_a_worn_one() {
    let mut fixture = Fixture::damaged(&[
        (2, SmallFiles, BadSectors),
        (2, DeletedFiles, BadSectors),
        (2, Index, Garbage),
        (2, SmallFiles, Zeros),
        (2, DeletedFiles, Garbage),
    ]);
    fixture.lose(OTHER);
    fixture.write();
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_worn_disk_is_drained_without_a_loss_if_there_is_another_replica() {
    let mut fixture = Fixture::damaged(&[
        (2, SmallFiles, BadSectors),
        (2, Superblock, Garbage),
        (2, SmallFiles, Zeros),
        (2, StubHeader, BadSectors),
        (2, StubHeader, Garbage),
    ]);
    fixture.drain();
    fixture.write();
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_the_drain_of_only_replicas_loses_only_the_damaged_files_and_says_so() {
    let mut fixture = Fixture::damaged(&[
        (1, SmallFiles, BadSectors),
        (1, Superblock, Zeros),
        (1, SmallFiles, Garbage),
    ]);
    let text = fixture.drain();
    assert!(text.contains("Keep its disk"), "{text}");
    fixture.verify();
    // The status advises this.
    for volume in &mut fixture.volumes {
        for key in volume.lost.clone() {
            volume.write(&fixture.cluster, key, None).unwrap();
        }
    }
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_move_of_the_intact_replica_loses_no_file() {
    let mut fixture = Fixture::damaged(&Kind::ALL.map(|kind| (2, SmallFiles, kind)));
    for volume in &fixture.volumes {
        let words = volume.move_words(&fixture.cluster, OTHER, 2);
        volume.complete(&fixture.cluster, &words).unwrap();
    }
    // The old replicas must not be needed, not even from the trash.
    fixture.cluster.servers[OTHER].end(Ending::Kill);
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_move_with_lost_files_ends_and_keeps_the_original_until_its_drain() {
    let mut fixture = Fixture::damaged(&[(1, SmallFiles, BadSectors)]);
    let Fixture { cluster, volumes, .. } = &fixture;
    let first = volumes[0].move_words(cluster, WORN, 2);
    let second = volumes[0].move_words(cluster, 2, 3);
    let text = volumes[0].fail(cluster, &first);
    assert!(text.contains("keeps its old one") && text.contains("????????"), "{text}");
    assert_eq!(volumes[0].move_or_refuse(cluster, 2, 3).unwrap(), Outcome::Refused);
    assert_eq!(volumes[0].dat(cluster, WORN).bad_sectors.len(), 1);
    fixture.drain();
    let has_moved = |end: &Progress| end.stderr.contains("keeps its old one").then_some(());
    fixture.volumes[0].repeat(&fixture.cluster, &second, has_moved).unwrap();
    fixture.verify();
}

#[test]
fn a_bad_sector_fails_only_the_reads_of_its_own_files() {
    let Fixture { cluster, volumes, .. } =
        Fixture::damaged(&with_two_and_one(&[(SmallFiles, BadSectors)]));
    for volume in &volumes {
        let unreadable = volume.read_all(&cluster, &format!("http://{}", cluster.address(WORN)));
        assert_eq!(unreadable, volume.lost, "{}", volume.label);
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_scrub_repairs_every_part_of_a_replica() {
    let mut fixture = Fixture::new(&[
        (2, SmallFiles, BadSectors),
        (2, Superblock, BadSectors),
        (2, Superblock, Garbage),
        (2, StubHeader, BadSectors),
        (2, StubHeader, Zeros),
        (2, Index, BadSectors),
        (1, Index, Garbage),
        (1, Superblock, Zeros),
    ]);
    // Records that are dead may become zeros, so this compares only the beginnings.
    let beginnings = |Fixture { cluster, volumes, .. }: &Fixture| -> Vec<Vec<u8>> {
        let server = &cluster.servers[WORN];
        let paths = volumes.iter().flat_map(|it| ["dat", "idx"].map(|end| server.path(it.id, end)));
        paths.map(|path| server.disk.contents(&path).unwrap()[..8].to_vec()).collect()
    };
    let before = beginnings(&fixture);
    fixture.damage_after(|_| {});
    fixture.verify();
    assert_eq!(beginnings(&fixture), before);
    let server = &fixture.cluster.servers[WORN];
    for volume in &fixture.volumes {
        for path in ["dat", "idx"].map(|extension| server.path(volume.id, extension)) {
            assert_eq!(server.disk.bad_sectors(&path), [0_u64; 0], "{}", volume.label);
        }
    }
}

#[test]
#[ignore = "scenario"]
fn scenario_a_worn_volume_file_is_served_after_a_restart() {
    let mut fixture = Fixture::new(&with_two_and_one(&[
        (Superblock, BadSectors),
        (Superblock, Garbage),
        (LastSector, BadSectors),
    ]));
    fixture.restart_with_damage(Ending::Stop);
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_volume_is_served_after_a_restart_with_a_bad_sector_in_its_other_files() {
    let mut fixture = Fixture::new(&with_two_and_one(&[
        (Index, BadSectors),
        (Vif, BadSectors),
        (Sidecar, BadSectors),
    ]));
    fixture.restart_with_damage(Ending::Stop);
    fixture.write();
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_damage_after_the_checkpoint_does_not_stop_the_recovery_from_a_kill() {
    let mut fixture =
        Fixture::new(&with_two_and_one(&[(SmallFiles, BadSectors), (SmallFiles, Garbage)]));
    fixture.restart_with_damage(Ending::Kill);
    fixture.write();
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_bad_last_sector_does_not_stop_uploads() {
    let mut fixture = Fixture::damaged(&[
        (2, LastSector, BadSectors),
        (2, Index, BadSectors),
        (1, Index, BadSectors),
    ]);
    fixture.write();
    fixture.verify();
    fixture.cluster.restart(WORN, Ending::Stop);
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_bad_last_sector_with_a_lost_file_is_kept_through_writes_and_a_drain() {
    let mut fixture = Fixture::damaged(&[(1, LastSector, BadSectors)]);
    let Fixture { cluster, volumes, .. } = &mut fixture;
    let key = volumes[0].new_key();
    volumes[0].write(cluster, key, Some(b"new".to_vec())).unwrap();
    volumes[0].verify(cluster).unwrap();
    assert_eq!(volumes[0].dat(cluster, WORN).bad_sectors.len(), 1, "the sector was overwritten");
    fixture.drain();
    fixture.write();
    fixture.verify();
}

#[test]
#[ignore = "scenario"]
fn scenario_a_vacuum_refuses_only_for_a_live_record_without_an_intact_copy() {
    let fixture = Fixture::damaged(&with_two_and_one(&[
        (SmallFiles, BadSectors),
        (DeletedFiles, BadSectors),
    ]));
    let cluster = &fixture.cluster;
    for volume in &fixture.volumes {
        let outcome = volume.complete_or_refuse(cluster, &volume.vacuum_words()).unwrap();
        let expected = if volume.lost.is_empty() { Outcome::Done } else { Outcome::Refused };
        assert_eq!(outcome, expected, "{}", volume.label);
        let dat = volume.dat(cluster, WORN);
        // A vacuum keeps recent tombstones.
        let has_garbage = dat.records.iter().any(|it| it.data.is_some() && !volume.is_live(it));
        assert_eq!(has_garbage, outcome == Outcome::Refused, "{}", volume.label);
    }
    fixture.verify();
}
