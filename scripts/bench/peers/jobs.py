"""Compares whole jobs with the best peer for each, on one server and with real files.

    scripts/check jobs [--only JOB]...

browser     a browser fetches 2.7 MB of source text 100 times, against SeaweedFS
thumbnails  photos of 20, 12 and 2 megapixels are resized ten times each, against vipsthumbnail on one thread, less
            its start, or against the binary that RELEASED_DULSE names; then the same thumbnails are fetched
            again; and the bytes of the manual's screenshots at half their width are compared with vipsthumbnail's
program     aws uploads, downloads and renames the first 64 MiB of MinIO's program, against MinIO
commands    dulse get and dulse delete of 3,000 source files, against weed download and against mc on MinIO
downloads   dulse get of 45 MB of photos, against weed download and mc; and their download by S3, against MinIO
links       uploads by tus, against /submit and SeaweedFS's tus; and fetches by a download link, against public ones
encrypted   a GET of those photos with SSE-S3, against MinIO
scrub       a scrub of 1 GB that is not cached, against dd with O_DIRECT
bulk        the bytes on disk for text from 32 clients, against the same from one

Each figure is the median of five rounds, which alternate between the systems. A ratio is the peer's cost over dulse's.
The photos are those of Debian's mate-backgrounds. TMPDIR must be on a disk.
"""

import argparse
import filecmp
import gzip
import json
import os
import secrets
import shutil
from collections.abc import Callable, Iterable, Mapping
from concurrent.futures import ThreadPoolExecutor
from contextlib import AbstractContextManager, ExitStack, closing
from dataclasses import replace
from functools import cache, partial
from itertools import product
from pathlib import Path

from encrypted_stores import ENCRYPTED_STORES
from job_costs import HEADER, Cost, compare, cost_of
from link_jobs import links
from page_cache import evict, flush
from real_files import KINDS, allocated_bytes, find_files, submit
from results import MIB
from store import ACCESS_KEY, BUCKET, SECRET_KEY, Store, running
from systems import STORES

from entry import run_check
from isolation import isolate
from launcher import run
from process import ScriptError
from programs import find_program
from s3_sample import call
from servers import connection_to, request

SCRATCH = Path(os.environ["SCRATCH"])
PHOTOS = Path("/usr/share/backgrounds/mate")
LARGEST_PHOTO = PHOTOS / "abstract/Elephants_5640x3172.jpg"
BROWSER = {"Accept-Encoding": "gzip, deflate, br, zstd", "User-Agent": "Mozilla/5.0 (X11; Linux x86_64)"}
THUMBNAILS = 10
SCREENSHOTS = Path(__file__).resolve().parents[3] / "docs/pictures"


def deployed(name: str, s3: bool = False, kinds: Mapping[str, type[Store]] = STORES) -> AbstractContextManager[Store]:
    return running(kinds[name](name, find_program(name), 1, s3))


@cache
def source_files() -> list[tuple[str, bytes]]:
    return find_files(KINDS["text"], 1)


def source_text() -> bytes:
    return b"".join(content for _, content in source_files())


def photos() -> bytes:
    return b"".join(path.read_bytes() for path in sorted(PHOTOS.rglob("*")) if path.is_file())[:45_000_000]


def written(name: str, content: bytes) -> Path:
    path = SCRATCH / name
    path.write_bytes(content)
    return path


def upload(store: Store, files: Iterable[tuple[str, bytes]]) -> list[str]:
    with closing(connection_to(store.master, 120, None)) as connection:
        return [submit(connection, name, content) for name, content in files]


def fetch(address: str, targets: Iterable[str], headers: Mapping[str, str] = {}) -> int:
    """Returns the bytes of the bodies as they were sent."""
    received = 0
    with closing(connection_to(address, 60, None)) as connection:
        for target in targets:
            connection.request("GET", f"/{target}", headers=headers)
            response = connection.getresponse()
            received += len(response.read())
            if response.status != 200:
                raise ScriptError(f"GET {target} returned {response.status}")
    return received


def browser() -> None:
    text = source_text()[:2_700_000]

    def job(store: Store) -> Callable[[], Cost]:
        fids = upload(store, [("page.html", text)])
        _, headers, body = request(store.volume, "GET", f"/{fids[0]}", headers=BROWSER)
        if (gzip.decompress(body) if headers["Content-Encoding"] == "gzip" else body) != text:
            raise ScriptError(f"{store.name} returned other bytes")
        return partial(cost_of, store, partial(fetch, store.volume, fids * 100, BROWSER))

    with deployed("dulse") as ours, deployed("seaweedfs") as theirs:
        compare("A browser fetches 2.7 MB of text 100 times", job(ours), "SeaweedFS", job(theirs), "CPU, ms", "MB")


def thumbnails() -> None:
    with deployed("dulse") as store, ExitStack() as stack:
        binary = os.environ.get("RELEASED_DULSE")
        released = stack.enter_context(running(STORES["before"]("before", binary, 1, False))) if binary else None
        for width, size in product((5472, 4244, 1728), (1600, 320)):
            photo, height = SCRATCH / "photo.jpg", width * 2 // 3
            run("vips", "thumbnail", LARGEST_PHOTO, f"{photo}[Q=90]", str(width), f"--height={height}", "--crop=centre")
            name = f"Ten JPEGs of {width * height / 1e6:.0f} megapixels to {size:,} pixels"
            uncached = partial(resize, store, photo, size, is_cached=False)
            if released:
                compare(name, uncached, "Released", partial(resize, released, photo, size, is_cached=False), "CPU, ms")
            else:
                compare(name, uncached, "libvips", partial(resize_with_vips, photo, size), "CPU, ms")
        cached = partial(resize, store, photo, size, is_cached=True)
        compare("The last thumbnails again", cached, "Uncached", uncached, "CPU, ms")
        for screenshot in sorted(SCREENSHOTS.glob("*.png")):
            compare_png_bytes(store, screenshot)


def compare_png_bytes(store: Store, screenshot: Path) -> None:
    width, output = int(run("vipsheader", "-f", "width", screenshot)) // 2, SCRATCH / "half.png"
    [fid] = upload(store, [(screenshot.name, screenshot.read_bytes())])
    run("vipsthumbnail", f"--size={width}x", "-o", f"{output}[strip]", screenshot)
    ours, theirs = len(request(store.volume, "GET", f"/{fid}?width={width}")[2]), output.stat().st_size
    print(f"| {screenshot.name} at half its width | Bytes | {ours:,} | libvips | {theirs:,} | {theirs / ours:.2f} |")


def resize(store: Store, photo: Path, size: int, is_cached: bool) -> Cost:
    targets = [f"{fid}?width={size}" for fid in upload(store, [(photo.name, photo.read_bytes())] * THUMBNAILS)]
    fetch(store.volume, targets if is_cached else [target.partition("?")[0] for target in targets])
    # A hundred requests rise above the CPU time that an idle server uses meanwhile.
    repeats = 100 if is_cached else 1
    cost = cost_of(store, partial(fetch, store.volume, targets * repeats))
    return replace(cost, server_cpu_s=cost.server_cpu_s / repeats)


def resize_with_vips(photo: Path, size: int) -> Cost:
    # libvips caches by file name.
    copies = [written(f"copy{number}.jpg", photo.read_bytes()) for number in range(THUMBNAILS)]
    vips = partial(run, "vipsthumbnail", f"--size={size}x", "--vips-concurrency=1")
    cost, start = cost_of(None, partial(vips, *copies)), cost_of(None, vips)
    return replace(cost, client_cpu_s=cost.client_cpu_s - start.client_cpu_s)


def aws(store: Store, *arguments: str | Path) -> Cost:
    keys = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY, "AWS_EC2_METADATA_DISABLED": "true"}
    command = ("aws", f"--endpoint-url=http://{store.s3_address}", "--region=us-east-1", "s3", *arguments, "--quiet")
    return cost_of(store, partial(run, *command, env=store.environment(keys)))


def program() -> None:
    original = written("program", Path(find_program("minio")).read_bytes()[: 64 * MIB])
    url, copy = f"s3://{BUCKET}/program", SCRATCH / "download"

    def put(store: Store) -> Cost:
        return aws(store, "cp", original, url)

    def get(store: Store) -> Cost:
        cost = aws(store, "cp", url, copy)
        if not filecmp.cmp(original, copy, shallow=False):
            raise ScriptError(f"{store.name} returned other bytes")
        return cost

    def rename(store: Store) -> Cost:
        put(store)
        return aws(store, "mv", url, f"{url}-{secrets.token_hex(4)}")

    with deployed("dulse", s3=True) as ours, deployed("minio", s3=True) as theirs:
        for name, job in (("A multipart upload", put), ("A download", get), ("`aws s3 mv`", rename)):
            jobs = partial(job, ours), "MinIO", partial(job, theirs)
            compare(f"{name} of a program of 64 MiB", *jobs, "elapsed, ms", "server CPU, ms")


def mc(store: Store, *arguments: str | Path) -> Cost:
    alias = {"MC_HOST_store": f"http://{ACCESS_KEY}:{SECRET_KEY}@{store.s3_address}"}
    return cost_of(store, partial(run, find_program("mc"), "--quiet", *arguments, env=store.environment(alias)))


def download_all(store: Store, fids: list[str]) -> Cost:
    directory = SCRATCH / "downloads"
    directory.mkdir()
    if store.name == "dulse":
        arguments = ["get", f"--master={store.master}", f"--output={directory}"]
    else:
        arguments = ["download", f"-master={store.master}", f"-dir={directory}"]
    cost = cost_of(store, partial(store.run, *arguments, *fids))
    if (count := len(os.listdir(directory))) != len(fids):
        raise ScriptError(f"{store.name} downloaded {count} of {len(fids)} files")
    shutil.rmtree(directory)
    return cost


def commands() -> None:
    files, count = source_files(), f"{len(source_files()):,}"
    with deployed("dulse") as ours, deployed("seaweedfs") as weed, deployed("minio", s3=True) as minio:
        our_get, their_get = (partial(download_all, store, upload(store, files)) for store in (ours, weed))
        compare(f"`dulse get` of {count} files", our_get, "`weed download`", their_get, "CPU, ms", "elapsed, ms")

        def our_delete() -> Cost:
            return cost_of(ours, partial(ours.run, "delete", f"--master={ours.master}", *upload(ours, files)))

        def their_delete() -> Cost:
            for name, content in files:
                call(minio.client(), "PUT", f"{BUCKET}/files/{name}", content)
            return mc(minio, "rm", "--recursive", "--force", f"store/{BUCKET}/files")

        compare(f"`dulse delete` of {count} files", our_delete, "`mc rm`", their_delete, "elapsed, ms")


def downloads() -> None:
    file, url = written("photos", photos()), f"s3://{BUCKET}/photos"
    with deployed("dulse", s3=True) as ours, deployed("seaweedfs") as weed, deployed("minio", s3=True) as minio:
        fid = json.loads(ours.run("put", f"--master={ours.master}", "--json", str(file)))["fid"]
        name, our_get = "`dulse get` of 45 MB of photos", partial(download_all, ours, [fid])
        their_get = partial(download_all, weed, upload(weed, [("photos", photos())]))
        compare(name, our_get, "`weed download`", their_get, "CPU, ms", "client CPU, ms")
        for store in (ours, minio):
            aws(store, "cp", file, url)
        their_get = partial(mc, minio, "cp", f"store/{BUCKET}/photos", SCRATCH / "download")
        compare(name, our_get, "`mc cp`", their_get, "elapsed, ms")
        our_get, their_get = (partial(aws, store, "cp", url, SCRATCH / "download") for store in (ours, minio))
        compare("`aws s3 cp` downloads them", our_get, "MinIO", their_get, "server CPU, ms")


def encrypted() -> None:
    def job(store: Store) -> Callable[[], Cost]:
        call(store.client(), "PUT", f"{BUCKET}/photos", photos())
        targets = list(store.client().links("GET", [f"{BUCKET}/photos"]))
        fetch(store.s3_address, targets)
        return partial(cost_of, store, partial(fetch, store.s3_address, targets * 10))

    with deployed("dulse", True, ENCRYPTED_STORES) as ours, deployed("minio", True, ENCRYPTED_STORES) as theirs:
        compare("Ten encrypted GETs of 45 MB of photos", job(ours), "MinIO", job(theirs), "CPU, ms")


def scrub() -> None:
    with deployed("dulse") as store:
        upload(store, [("photos.jpg", photos()[:4_000_000])] * 250)

        def uncached(action: Callable[[], object]) -> Cost:
            flush(store.directory)
            evict(store.directory)
            return cost_of(store, action)

        def read_volumes() -> None:
            for path in store.directory.rglob("*.dat"):
                run("dd", f"if={path}", "of=/dev/null", "bs=4M", "iflag=direct")

        ours = partial(uncached, partial(store.run, "volume", "scrub", f"--master={store.master}"))
        compare("A scrub of 1 GB", ours, "`dd`", partial(uncached, read_volumes), "elapsed, ms")


def bulk() -> None:
    files = [("part.txt", source_text()[: 8 * MIB])] * 32

    def load(clients: int) -> Cost:
        with deployed("dulse") as store, ThreadPoolExecutor(clients) as threads:
            before = allocated_bytes(store)
            list(threads.map(partial(upload, store), [files[number::clients] for number in range(clients)]))
            return Cost(0, 0, 0, allocated_bytes(store) - before)

    compare("256 MiB of text from 32 clients, on disk", partial(load, 32), "One client", partial(load, 1), "MB")


JOBS = {job.__name__: job for job in (browser, thumbnails, program, commands, downloads, links, encrypted, scrub, bulk)}


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("--only", action="append", choices=JOBS, metavar="JOB")
    arguments = parser.parse_args()
    # Installing needs the network.
    for name in ("seaweedfs", "minio", "mc"):
        find_program(name)
    isolate(SCRATCH)
    print(HEADER)
    for name in arguments.only or JOBS:
        JOBS[name]()


if __name__ == "__main__":
    run_check(main)
