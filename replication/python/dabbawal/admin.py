"""The methods of Engine that administer a node or its cluster.

Each has the name of its C function without dw_, and docs/reference/c-api.md describes it. `options` stands for the
fields of the function's options struct, and `how` for those of dw_write_options or dw_read_options.
"""

from __future__ import annotations

import ctypes
import weakref
from collections.abc import Callable
from typing import Any

from . import _c, constants, records
from ._calls import check, read_options, with_progress, write
from ._handles import Node
from ._marshal import SIZE, Data, Function, decode
from ._options import PolicyOption, PromoteOption, ReadOption, WriteOption
from ._relay import Relay
from .errors import Closed

_TEXT_BYTES = 16384


class Administration(Node):
    # ---- status

    def status(self) -> records.Status:
        status = _c.dw_status.ctype()
        self._do(_c.dw_status_get_sized, status, _c.dw_status.size)
        return _c.dw_status.from_c(status)

    def primary(self) -> records.Primary:
        """Says which node is the primary, as far as this node knows."""
        return self._fetch(_c.dw_primary_get)

    def metrics(self) -> str:
        """Returns the Prometheus text that a daemon serves at /metrics."""
        return decode(self._fetch(_c.dw_metrics))

    def _explained(self, function: Function) -> tuple[int, str]:
        text = ctypes.create_string_buffer(_TEXT_BYTES)
        return self._call(function, text, len(text)), decode(text.value)

    def problems(self) -> tuple[int, str]:
        """Returns the PROBLEM_ bits of all that is wrong, and the reasons."""
        return self._explained(_c.dw_problems)

    def failover_ready(self) -> tuple[bool, str]:
        """Returns whether another node could be promoted now, and the reason."""
        ready, reason = self._explained(_c.dw_failover_ready)
        return ready == 1, reason

    def settings_differ(self) -> str:
        """Describes the settings that must be the same on all nodes but are not, or returns an empty string."""
        return self._explained(_c.dw_settings_differ)[1]

    def uncounted_followers(self) -> list[int]:
        ids = (ctypes.c_uint64 * constants.STATUS_MAX_FOLLOWERS)()
        return ids[: self._call(_c.dw_uncounted_followers, ids, len(ids))]

    # ---- roles and life cycle

    def promote(self, **options: PromoteOption) -> None:
        self._do(_c.dw_promote, options)

    def follow(self, primary: Data | None) -> None:
        self._do(_c.dw_follow, primary)

    def rejoin(self, primary: Data | None = None) -> None:
        self._do(_c.dw_rejoin, primary)

    def hold_at(self, kind: constants.HoldKind, at: int = 0, at_once: bool = False) -> None:
        """Stops a delayed follower at a point. HOLD_NONE releases it."""
        self._do(_c.dw_hold_at, {"kind": kind, "at": at, "at_once": at_once})

    def forget(self, node_id: int) -> None:
        self._do(_c.dw_forget, node_id)

    def stop(self) -> None:
        """Ends the calls that are waiting, and refuses further writes. Reads continue until close()."""
        self._call(_c.dw_stop)

    def upgrade_finish(self) -> int:
        with self._guard():
            return write(_c.dw_upgrade_finish, self._handle)

    # ---- backups

    def backup(self, url: Data, progress: Callable[[int, int, int], object] | None = None, **options: int) -> records.BackupResult:
        """Copies this node to an archive. progress(done_bytes, total_bytes, left_ms) may raise an exception to cancel."""
        result, size = _c.dw_backup_result.ctype(), _c.dw_backup_result.size

        def observe(done_bytes: int, total_bytes: int, left_ms: int) -> None:
            if self._closed:
                raise Closed("the engine was closed during the backup")
            if progress:
                progress(done_bytes, total_bytes, left_ms)

        def call(report: Any) -> int:
            return self._call(_c.dw_backup_sized, url, {**options, "progress": report}, _c.dw_backup_options.size, result, size)

        self._guard()
        with_progress(call, observe)
        return _c.dw_backup_result.from_c(result)

    def go_on(self) -> int:
        """Lets keys and reservations expire again after a restore."""
        with self._guard():
            return write(_c.dw_go_on, self._handle)

    def history_get(self) -> records.History:
        """Says whether this node or its cluster may lack confirmed writes."""
        return self._fetch(_c.dw_history_get)

    def declare_copy(self) -> None:
        """Declares that the data directory was rolled back to a snapshot."""
        self._do(_c.dw_declare_copy)

    # ---- members

    def member_list(self) -> records.Membership:
        return self._fetch(_c.dw_member_list)

    def regions(self) -> records.Regions:
        return self._fetch(_c.dw_regions_get)

    def member_add(self, address: Data, **options: int) -> None:
        self._change(_c.dw_member_add, address, options)

    def member_remove(self, member: Data, **options: int) -> None:
        self._change(_c.dw_member_remove, member, options)

    def member_set(self, member: Data, name: Data, value: Data, **options: int) -> None:
        self._change(_c.dw_member_set, member, name, value, options)

    def cluster_set(self, name: Data, value: Data, **options: int) -> None:
        self._change(_c.dw_cluster_set, name, value, options)

    # ---- policies

    def policy_set(
        self, name: Data, kind: constants.PolicyKind = constants.POLICY_PREFIX, how: dict[str, int] | None = None, **fields: PolicyOption
    ) -> None:
        """Creates or replaces a policy with the given fields of dw_policy, such as mode=SYNC."""
        self._change_with(_c.dw_policy_set, how, {"kind": kind, "name": name, **fields})

    def policy_remove(self, name: Data, kind: constants.PolicyKind = constants.POLICY_PREFIX, **how: WriteOption) -> None:
        self._change_with(_c.dw_policy_remove, how, kind, name)

    def policy_list(self) -> list[records.Policy]:
        return self._list(_c.dw_policy_list)

    def overload_target_set(self, ms: int) -> None:
        self._do(_c.dw_overload_target_set, ms)

    # ---- shards

    def slot_get(self, slot: int) -> records.Slot:
        """Says who serves a slot. `dabbawal.key_slot` returns the slot of a key."""
        return self._fetch(_c.dw_slot_get, slot)

    def shard_list(self) -> list[records.Shard]:
        return self._list(_c.dw_shard_list)

    def shard_status_get(self) -> records.ShardStatus:
        """Raises NotFound if the cluster is not a shard."""
        return self._fetch(_c.dw_shard_status_get)

    # ---- encryption, residency and erasure

    def keys_change(self, change: constants.KeyChange) -> None:
        """Enables encryption or rotates a key: KEYS_ENABLE, KEYS_ROTATE_DATA or KEYS_ROTATE_MASTER."""
        self._change(_c.dw_keys_change, change)

    def keys_list(self) -> tuple[int, list[records.DataKey]]:
        """Returns the fingerprint of the master key, and the data keys."""
        master_id = ctypes.c_uint64()
        keys = self._list(_c.dw_keys_list, master_id)
        return master_id.value, keys

    def residency_set(self, name: Data, regions: Data, kind: constants.ResidencyKind = constants.RESIDENCY_RULE, **how: WriteOption) -> None:
        self._change_with(_c.dw_residency_set, how, kind, name, regions)

    def residency_remove(self, name: Data, kind: constants.ResidencyKind = constants.RESIDENCY_RULE, **how: WriteOption) -> None:
        self._change_with(_c.dw_residency_remove, how, kind, name)

    def residency_list(self) -> list[records.Residency]:
        return self._list(_c.dw_residency_list)

    def residency_copies(self) -> list[records.Copy]:
        return self._visit(_c.dw_residency_copies)

    def residency_forget(self, cluster: Data, **how: WriteOption) -> None:
        self._change_with(_c.dw_residency_forget, how, cluster)

    def erase(self, key: Data, *, prefix: bool = False, shard: bool = False, **how: WriteOption) -> records.Erasure:
        """Deletes a key, or all keys with a prefix, and starts to remove them from all files. One of several shards needs
        `shard`, and then erases only its own copies."""
        erasure = _c.dw_erasure.ctype()
        flags = (constants.ERASE_PREFIX if prefix else 0) | (constants.ERASE_SHARD if shard else 0)
        check(self._call(_c.dw_erase, self._write_options(how), key, flags, erasure), erasure.lsn)
        return _c.dw_erasure.from_c(erasure)

    def erasure_get(self, erasure_id: Data) -> records.Erasure:
        return self._fetch(_c.dw_erasure_get, erasure_id)

    def erasure_list(self) -> list[records.Erasure]:
        return self._list(_c.dw_erasure_list)

    def erasure_kept_keys(self, erasure_id: Data) -> int:
        """The number of linked keys that stay and may still hold erased data."""
        return self._fetch(_c.dw_erasure_kept_keys, erasure_id)

    def erasure_unpurged_nodes(self, erasure_id: Data) -> list[records.UnpurgedNode]:
        """The nodes that were removed or forgotten before they had confirmed the erasure."""
        return self._list(_c.dw_erasure_unpurged_nodes, erasure_id)

    # ---- links and merging

    def link_add(self, name: Data, remotes: Data, how: dict[str, int] | None = None, **options: Any) -> None:
        """Pulls the changes of another cluster. The options include prefixes, which is a list."""
        self._change_with(_c.dw_link_add, how, name, {"remotes": remotes, **options})

    def link_pause(self, name: Data, **how: WriteOption) -> None:
        self._change_with(_c.dw_link_pause, how, name)

    def link_resume(self, name: Data, **how: WriteOption) -> None:
        self._change_with(_c.dw_link_resume, how, name)

    def link_remove(self, name: Data, **how: WriteOption) -> None:
        self._change_with(_c.dw_link_remove, how, name)

    def link_list(self, **how: ReadOption) -> list[records.Link]:
        return self._list(_c.dw_link_list, read_options(how))

    def merge_set_name(self, name: Data) -> None:
        self._change(_c.dw_merge_set_name, name)

    def merge_forget(self, name: Data, *, force: bool = False) -> None:
        self._change(_c.dw_merge_forget, name, constants.MERGE_FORCE if force else 0)

    def merge_stop_waiting(self, name: Data) -> None:
        self._change(_c.dw_merge_stop_waiting, name)

    def merge_confirm_starts(self, on: bool) -> None:
        self._change(_c.dw_merge_confirm_starts, int(on))

    def merge_replace(self, name: Data, incarnation: int) -> None:
        self._change(_c.dw_merge_replace, name, incarnation)

    def merge_unlink(self, prefix: Data, *, force: bool = False) -> None:
        self._change(_c.dw_merge_unlink, prefix, constants.MERGE_FORCE if force else 0)

    def merge_relink(self, prefix: Data, *, force: bool = False) -> None:
        self._change(_c.dw_merge_relink, prefix, constants.MERGE_FORCE if force else 0)

    def merge_set_rule(self, prefix: Data, rule: Data, *, force: bool = False, dry_run: bool = False) -> None:
        flags = (constants.MERGE_FORCE if force else 0) | (constants.MERGE_DRY_RUN if dry_run else 0)
        self._change(_c.dw_merge_set_rule, prefix, rule, flags)

    def merge_rules(self) -> list[records.MergeRule]:
        return self._visit(_c.dw_merge_rules)

    def merge_status(self) -> records.MergeStatus:
        return self._fetch(_c.dw_merge_get_status)

    def merge_shares(self, key: Data, database: int = 0) -> list[records.Share]:
        shares = (_c.dw_share.ctype * constants.MAX_SHARES)()
        count = self._fetch(_c.dw_merge_shares, database, key, shares)
        return [_c.dw_share.from_c(share) for share in shares[:count]]

    def merge_set_resolver(self, resolver: Callable[[records.MergeConflict], Data | None] | None) -> None:
        """Sets the function that returns the value of a key with the `script` rule after concurrent writes.

        It returns None to delete the key. If it raises an exception, the latest write wins. It runs on a background
        thread, and may read but must not write.
        """
        kept = [None]  # the value must outlive the callback
        engine = weakref.ref(self)

        def resolve(conflict: records.MergeConflict, result: Any) -> int:
            node = engine()
            if node is None:
                return constants.NOT_FOUND
            with node._guard():
                if node._closed or not resolver:
                    return constants.NOT_FOUND
                value = resolver(conflict)
            kept[0] = result.contents.value = _c.dw_bytes.to_c(b"" if value is None else value)
            result.contents.deleted = value is None
            return constants.OK

        with self._guard(), self._changing:
            relay = Relay(resolver=resolve) if resolver else None
            self._do(_c.dw_merge_set_resolver, relay and relay.address("resolver"), relay and relay.arg)
            self._resolver = relay  # this drops the previous relay, which closes it

    def conflicts_list(self, from_id: int = 0, limit: int = SIZE.most) -> list[records.Conflict]:
        return self._visit(_c.dw_conflicts_list, from_id, limit)

    def conflict_get(self, conflict_id: int) -> records.Conflict:
        return self._visit(_c.dw_conflict_get, conflict_id)[0]

    def conflict_restore(self, conflict_id: int, **how: WriteOption) -> int:
        return self._write(_c.dw_conflict_restore, how, conflict_id)
