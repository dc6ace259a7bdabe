"""The results of calls. Each class copies a C struct, whose header explains the fields.

generate.py writes this file from the C headers. Do not edit it.
"""

from __future__ import annotations

from dataclasses import dataclass

from . import constants


@dataclass(frozen=True)
class Point:
    """dw_point"""

    epoch: int
    lsn: int


@dataclass(frozen=True)
class Failover:
    """dw_failover"""

    cause: constants.FailoverCause
    forced: int
    wall_ms: int
    old_primary: int
    epoch: int
    start_lsn: int
    promotion_ms: int
    probe_lsn: int
    rto_ms: int
    lost_first_lsn: int
    lost_last_lsn: int
    loss_final: int
    sync_writes_safe: int


@dataclass(frozen=True)
class RoleEvent:
    """dw_role_event"""

    kind: constants.RoleEventKind
    role: constants.Role
    node_id: int
    epoch: int
    dropped: int
    failover: Failover
    name: str
    region: str
    client_address: str
    old_primary_name: str
    text: str


@dataclass(frozen=True)
class Hold:
    """dw_hold"""

    kind: constants.HoldKind
    at_once: int
    at: int


@dataclass(frozen=True)
class FollowerStatus:
    """dw_follower_status"""

    node_id: int
    region: str
    address: str
    state: constants.PeerState
    received_lsn: int
    durable_lsn: int
    applied_lsn: int
    lag_lsns: int
    lag_bytes: int
    lag_ms: int
    staleness_ms: int
    sent_bytes: int


@dataclass(frozen=True)
class Member:
    """dw_member"""

    node_id: int
    role: constants.Role
    priority: int
    client_address: str
    address: str
    region: str


@dataclass(frozen=True)
class Status:
    """dw_status"""

    role: constants.Role
    node_id: int
    cluster_id: bytes
    region: str
    epoch: int
    promised_epoch: int
    promised_node: int
    fenced: int
    mode: constants.Mode
    ack: constants.Ack
    acks: int
    degraded: int
    degraded_commits: int
    degraded_count: int
    written_lsn: int
    durable_lsn: int
    commit_lsn: int
    applied_lsn: int
    persisted_lsn: int
    oldest_lsn: int
    log_bytes: int
    staleness_ms: int
    commits: int
    raw_bytes: int
    stored_bytes: int
    syncs: int
    approximate_keys: int
    write_stalled: int
    failed: int
    stopping: int
    primary_state: constants.PeerState
    primary: str
    primary_node: int
    primary_client: str
    member_count: int
    members: list[Member]
    error: str
    scrub_done_bytes: int
    scrub_total_bytes: int
    scrub_passes: int
    damage_found: int
    damage_repaired: int
    damage_now: int
    repaired_blocks: int
    scrub_result: str
    listen_port: int
    bootstraps: int
    bootstrap_bytes: int
    bootstrap_reused_bytes: int
    diverged_files: int
    diverged_commits: int
    follower_count: int
    followers: list[FollowerStatus]
    record_cache_hits: int
    record_cache_misses: int
    record_cache_bytes: int
    format: int
    format_reads: int
    tokens: int
    token_reach_ms: int
    expired_keys: int
    evicted_keys: int
    measured_bytes: int
    tls: constants.Tls
    tls_plain_links: int
    tls_days_left: int
    tls_refused: int
    tls_name: str
    tls_problem: str
    archive_state: constants.ArchiveState
    archive_behind: int
    archived_lsn: int
    archive_age_ms: int
    archive_lag_ms: int
    archive_headroom_bytes: int
    archive_headroom_ms: int
    archive_gaps: int
    archive_gap: str
    archive_error: str
    apply_delay_ms: int
    applied_time_ms: int
    delay_short_ms: int
    primary_heard_ms: int
    hold: Hold
    hold_reached: int
    delayed_count: int
    delayed_nodes: list[int]
    copy_of: str
    archive_loss: str
    archive_maintenance_error: str
    applied_time_ns: int
    memory_limit_bytes: int
    cache_bytes: int
    cache_limit_bytes: int
    write_buffer_bytes: int
    write_buffer_limit_bytes: int
    log_cache_bytes: int
    log_cache_limit_bytes: int
    write_queue_bytes: int
    write_queue_limit_bytes: int
    features: str
    last_failover: Failover
    catch_up_bytes_per_s: int
    catch_up_sent_bytes: int
    catch_up_limited: int


@dataclass(frozen=True)
class BackupResult:
    """dw_backup_result"""

    made: int
    lsn: int
    bytes: int
    sent_bytes: int
    replay_ms: int


@dataclass(frozen=True)
class RestoreResult:
    """dw_restore_result"""

    lsn: int
    epoch: int
    time_ns: int
    node_id: int
    cluster_id: bytes
    frozen_ns: int
    archive_ends: int


@dataclass(frozen=True)
class History:
    """dw_history"""

    unverified: int
    gap: constants.HistoryGap
    gap_epoch: int
    gap_lsn: int
    gap_ms: int


@dataclass(frozen=True)
class Field:
    """dw_field"""

    name: bytes
    value: bytes


@dataclass(frozen=True)
class KeyInfo:
    """dw_key_info"""

    type: constants.Type
    count: int
    bytes: int
    deadline_ms: int


@dataclass(frozen=True)
class DataKey:
    """dw_data_key"""

    id: int
    created_ns: int
    current: int


@dataclass(frozen=True)
class Erasure:
    """dw_erasure"""

    id: str
    state: constants.ErasureState
    prefix: int
    remote: int
    keys: int
    requested_ms: int
    purged_ms: int
    lsn: int
    purged_lsn: int
    waiting_for: str


@dataclass(frozen=True)
class UnpurgedNode:
    """dw_unpurged_node"""

    node_id: int
    address: str


@dataclass(frozen=True)
class Primary:
    """dw_primary"""

    node_id: int
    is_self: int
    address: str
    client_address: str
    app_address: str


@dataclass(frozen=True)
class StreamId:
    """dw_stream_id"""

    ms: int
    seq: int


@dataclass(frozen=True)
class Change:
    """dw_change"""

    kind: constants.ChangeKind
    flags: int
    lsn: int
    time_ms: int
    node_id: int
    user_id: int
    position: str | None
    database: int
    key: bytes
    type: constants.Type
    operation: str
    deadline_ms: int
    value: bytes
    count: int
    list_position: int
    field: bytes
    score: float
    exact_at: int
    old_database: int
    old_key: bytes
    id: StreamId
    max_deleted_id: StreamId
    entries_added: int
    fields: list[Field]
    field_count: int
    group: bytes
    consumer: bytes
    entries_read: int
    seen_ms: int
    deliveries: int
    field_deadline_ms: int


@dataclass(frozen=True)
class Dropped:
    """dw_dropped"""

    first: int
    last: int
    exact: int
    resume: str


@dataclass(frozen=True)
class Consumer:
    """dw_consumer"""

    name: str
    position: str
    retain_bytes: int
    acknowledged_ms: int
    lag: int
    lag_bytes: int
    snapshot: int
    trimmed: int


@dataclass(frozen=True)
class Link:
    """dw_link"""

    name: str
    remotes: str
    user: str
    credentials: str
    prefix_count: int
    prefixes: list[bytes]
    bytes_per_s: int
    priority: constants.LinkPriority
    paused: int
    state: constants.LinkState
    error: str
    remote_cluster: str
    remote_lsn: int
    lag_commits: int
    lag_ms: int
    received_changes: int
    received_bytes: int
    connections: int
    snapshots: int
    clock_offset_ms: int
    diverged: int


@dataclass(frozen=True)
class MemberInfo:
    """dw_member_info"""

    node_id: int
    incarnation: bytes
    state: constants.MemberState
    priority: int
    name: str
    address: str
    client_address: str
    region: str
    max_lag_ms: int


@dataclass(frozen=True)
class Membership:
    """dw_membership"""

    version: int
    mode: constants.Mode
    acks: int
    ack_regions: int
    on_region_loss: constants.RegionLoss
    region_timeout_ms: int
    pending: int
    removed: int
    count: int
    member: list[MemberInfo]


@dataclass(frozen=True)
class RegionInfo:
    """dw_region_info"""

    name: str
    voters: int
    connected: int
    in_sync: int


@dataclass(frozen=True)
class Regions:
    """dw_regions"""

    protection: constants.Protection
    blocked: int
    count: int
    region: list[RegionInfo]
    reason: int


@dataclass(frozen=True)
class MergeRule:
    """dw_merge_rule"""

    prefix: bytes
    rule: str
    version: int


@dataclass(frozen=True)
class MergeStatus:
    """dw_merge_status"""

    name: str
    rules: int
    linked_prefixes: int
    pending_prefixes: int
    clusters: int
    conflicts: int
    conflict_bytes: int
    conflicts_total: int
    recovering: int
    incarnation: int
    replaced: int
    restored_rights: int
    older_clusters: int
    unlinked_prefixes: int
    puller_clock_offset_ms: int
    confirms_starts: int


@dataclass(frozen=True)
class Conflict:
    """dw_conflict"""

    id: int
    time_ms: int
    database: int
    has_field: int
    key: bytes
    field: bytes
    value: bytes
    deadline_ms: int
    written_ms: int
    winner_ms: int
    cluster: str
    winner: str
    winner_deleted: int
    is_description: int


@dataclass(frozen=True)
class Share:
    """dw_share"""

    cluster: str
    amount: int
    requested: int


@dataclass(frozen=True)
class MergeVersion:
    """dw_merge_version"""

    value: bytes
    deleted: int
    deadline_ms: int
    written_ms: int
    cluster: str


@dataclass(frozen=True)
class MergeConflict:
    """dw_merge_conflict"""

    database: int
    key: bytes
    versions: list[MergeVersion]
    count: int


@dataclass(frozen=True)
class Policy:
    """dw_policy"""

    kind: constants.PolicyKind
    name_len: int
    name: bytes
    mode: constants.Mode
    acks: int
    ack_regions: int
    read: constants.PolicyRead
    max_staleness_ms: int
    overload_staleness_ms: int
    priority: constants.PolicyPriority
    write_rate: int
    unprotected: int


@dataclass(frozen=True)
class Prepared:
    """dw_prepared"""

    id: bytes
    state: constants.TxnState
    flags: int
    restored: int
    prepared_ms: int
    finished_ms: int
    age_ms: int
    participant: int
    participants: int
    unconfirmed: int
    locks: int
    user_id: int
    decider: str
    remotes: str
    user: str
    credentials: str
    predates_gap: int


@dataclass(frozen=True)
class Lock:
    """dw_lock"""

    database: int
    written: int
    is_range: int
    key: bytes
    end: bytes


@dataclass(frozen=True)
class Residency:
    """dw_residency"""

    kind: constants.ResidencyKind
    name_len: int
    name: bytes
    regions: str


@dataclass(frozen=True)
class Copy:
    """dw_copy"""

    kind: constants.CopyKind
    node_id: int
    name: str
    prefix_len: int
    prefix: bytes
    regions: str
    sources: int
    permitted: int


@dataclass(frozen=True)
class Slot:
    """dw_slot"""

    state: constants.SlotState
    shard: str
    primary: str


@dataclass(frozen=True)
class Shard:
    """dw_shard"""

    name: str
    primary: str
    error: str
    own: int
    removed: int
    reachable: int
    confirmed: int
    followers: int
    slots: int
    retained_slots: int
    differences: int
    primary_node: int
    epoch: int
    unreachable_ms: int
    unarchived_ms: int
    awaited: int


@dataclass(frozen=True)
class ShardStatus:
    """dw_shard_status"""

    name: str
    deployment: str
    confirmed: int
    removed: int
    replaced: int
    shards: int
    reachable_shards: int
    served_slots: int
    importing_slots: int
    retained_slots: int
    garbage_slots: int
    planned_slots: int
    unserved_slots: int
    move_stage: str
    move_source: str
    move_error: str
    move_keys: int
    move_bytes: int
    move_source_keys: int
    move_source_keys_total: int
    move_lag_commits: int
    move_stalled_ms: int
    move_bytes_per_s: int
    moves: int
    failed_attempts: int
    copied_keys: int
    copied_bytes: int
    deleted_keys: int
    last_hold_us: int
    waiting: int


@dataclass(frozen=True)
class Participant:
    """dw_participant"""

    engine: int
    txn: int
    remote: int


@dataclass(frozen=True)
class AcrossResult:
    """dw_across_result"""

    id: bytes
    state: constants.TxnState
    decider: str
