"""The ledgers of the checks must notice a store that breaks its promises. The stores here are in memory."""

import sys
import unittest
from collections.abc import Callable

from .check import SCRIPTS

sys.path.insert(0, str(SCRIPTS / "lib"))

from file_ledger import Ledger, NotFound, RequestFailed  # noqa: E402
from ledger import Violation  # noqa: E402
from object_ledger import ObjectLedger  # noqa: E402
from process import ScriptError  # noqa: E402

FID, KEY = "1,0100000000", "bucket/key"


class Fids(dict[str, bytes]):
    label, is_down = "fid", False

    def upload(self, body: bytes) -> str:
        self[FID] = body
        return FID

    def read(self, name: str) -> bytes:
        if name not in self:
            raise NotFound("404")
        return self[name]

    def delete(self, name: str) -> None:
        if self.is_down:
            raise RequestFailed("503")
        self.read(name)
        del self[name]


class Gateway(dict[str, bytes]):
    address, is_down = "memory", False

    def call(self, method: str, path: str, body: bytes = b"", *_: object) -> tuple[int, dict[str, str], bytes]:
        if method == "GET":
            return 200 if path in self else 404, {}, self.get(path, b"")
        if self.is_down:
            return 503, {}, b""
        if method == "PUT":
            self[path] = body
        else:
            del self[path]
        return 200, {}, b""


class FileLedgerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.store, self.ledger = Fids(), Ledger()
        self.file = self.ledger.upload(self.store, 100)
        self.body = self.store[FID]
        self.assertEqual(self.ledger.read_all(), 1)

    def test_a_lost_file_is_detected_by_a_read_and_by_a_delete(self) -> None:
        self.store.clear()
        self.assertRaisesRegex(Violation, "is lost", self.ledger.read_all)
        self.assertRaisesRegex(Violation, "is lost", self.ledger.delete, self.file)

    def test_a_change_of_the_last_byte_is_detected(self) -> None:
        self.store[FID] = self.body[:-1] + bytes([self.body[-1] ^ 1])
        self.assertRaisesRegex(Violation, "has changed", self.ledger.read_all)

    def test_a_deleted_file_that_returns_is_detected(self) -> None:
        self.ledger.delete(self.file)
        self.assertFalse(self.ledger.read(self.file))
        self.store[FID] = self.body
        self.assertRaisesRegex(Violation, "is back", self.ledger.read_all)

    def test_a_failed_delete_allows_either_result_but_no_other(self) -> None:
        self.store.is_down = True
        self.assertRaises(RequestFailed, self.ledger.delete, self.file)
        self.assertTrue(self.ledger.read(self.file))
        self.store.clear()
        self.assertFalse(self.ledger.read(self.file))
        self.store[FID] = b"other"
        self.assertRaisesRegex(Violation, "has changed", self.ledger.read_all)


class ObjectLedgerTest(unittest.TestCase):
    def setUp(self) -> None:
        self.store, self.ledger = Gateway(), ObjectLedger()
        self.read: Callable[[], None] = lambda: self.ledger.read(self.store, KEY)
        for body in (b"first", b"second"):
            self.ledger.write(self.store, KEY, body)
        self.read()

    def test_a_lost_object_is_detected_by_a_read_and_by_a_listing(self) -> None:
        self.store.clear()
        self.assertRaisesRegex(Violation, "is lost", self.read)
        self.assertRaisesRegex(Violation, KEY, self.ledger.check_listing, self.store)

    def test_a_lost_overwrite_is_detected(self) -> None:
        self.store[KEY] = b"first"
        self.assertRaisesRegex(Violation, "has changed", self.read)

    def test_a_deleted_object_that_returns_is_detected(self) -> None:
        self.ledger.write(self.store, KEY, None)
        self.read()
        self.store[KEY] = b"second"
        self.assertRaisesRegex(Violation, "is back", self.read)

    def test_a_failed_write_may_take_effect_late_but_is_never_undone(self) -> None:
        self.store.is_down = True
        self.assertRaises(ScriptError, self.ledger.write, self.store, KEY, b"third")
        self.read()
        self.store[KEY] = b"third"
        self.read()
        self.store[KEY] = b"second"
        self.assertRaisesRegex(Violation, "has changed", self.read)
