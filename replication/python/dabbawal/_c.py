"""The structs and functions of the C API.

generate.py writes this file from the C headers. Do not edit it.
"""

from . import records
from ._marshal import ADDRESS, Array, BINARY, Bytes, Callback, Chars, Counted, DATA, DOUBLE, ENUM, Function, I64, INT, Only, Output, Pointer, PositionText, SIZE, Struct, TEXT, U16, U32, U64, VOID

dw_point = Struct(
    records.Point,
    epoch=U64,
    lsn=U64,
)
dw_write_options = Struct(
    dict,
    mode=ENUM,
    ack=ENUM,
    acks=U32,
    timeout_ms=U32,
    durability=ENUM,
)
dw_read_options = Struct(
    dict,
    consistency=ENUM,
    max_staleness_ms=U64,
    min_lsn=U64,
    wait_ms=U32,
)
dw_value = Only("data", Struct(
    dict,
    data=Counted(BINARY, "size"),
    size=SIZE,
    owner=ADDRESS,
))
dw_range = Struct(
    dict,
    from_=Counted(BINARY, "from_len"),
    from_len=SIZE,
    to=Counted(BINARY, "to_len"),
    to_len=SIZE,
)
dw_failover = Struct(
    records.Failover,
    cause=ENUM,
    forced=INT,
    wall_ms=U64,
    old_primary=U64,
    epoch=U64,
    start_lsn=U64,
    promotion_ms=U64,
    probe_lsn=U64,
    rto_ms=U64,
    lost_first_lsn=U64,
    lost_last_lsn=U64,
    loss_final=INT,
    sync_writes_safe=INT,
)
dw_role_event = Struct(
    records.RoleEvent,
    kind=ENUM,
    role=ENUM,
    node_id=U64,
    epoch=U64,
    dropped=U64,
    failover=dw_failover,
    name=Chars(48),
    region=Chars(32),
    client_address=Chars(64),
    old_primary_name=Chars(48),
    text=Chars(512),
)
dw_options = Struct(
    dict,
    role=ENUM,
    node_id=U64,
    region=TEXT,
    listen=TEXT,
    primary=TEXT,
    mode=ENUM,
    ack=ENUM,
    acks=U32,
    ack_timeout_ms=U32,
    durability=ENUM,
    sync_interval_ms=U32,
    segment_bytes=U64,
    retain_bytes=U64,
    retain_ms=U64,
    block_cache_bytes=U64,
    memtable_bytes=U64,
    zstd_level=INT,
    heartbeat_ms=U32,
    peer_timeout_ms=U32,
    repair_from=TEXT,
    peers=TEXT,
    stay_follower=INT,
    client_address=TEXT,
    auto_rejoin=INT,
    priority=U32,
    scrub_bytes_per_s=U64,
    scrub_interval_ms=U64,
    log=Callback(VOID, ADDRESS, ENUM, TEXT),
    log_arg=ADDRESS,
    record_cache_bytes=U64,
    token_ms=U64,
    token_bytes=U64,
    evict=ENUM,
    max_bytes=U64,
    max_bytes_prefix=TEXT,
    tls=ENUM,
    tls_dir=TEXT,
    tls_cert=TEXT,
    tls_key=TEXT,
    tls_ca=TEXT,
    tls_crl=TEXT,
    tls_nodes=TEXT,
    may_follow=Callback(INT, ADDRESS, TEXT),
    may_follow_arg=ADDRESS,
    archive=TEXT,
    archive_ms=U64,
    apply_delay_ms=U64,
    name=TEXT,
    memory_bytes=U64,
    on_role_change=Callback(VOID, ADDRESS, Pointer(dw_role_event)),
    on_role_change_arg=ADDRESS,
    catch_up_bytes_per_s=U64,
)
dw_hold = Struct(
    records.Hold,
    kind=ENUM,
    at_once=INT,
    at=U64,
)
dw_follower_status = Struct(
    records.FollowerStatus,
    node_id=U64,
    region=Chars(32),
    address=Chars(64),
    state=ENUM,
    received_lsn=U64,
    durable_lsn=U64,
    applied_lsn=U64,
    lag_lsns=U64,
    lag_bytes=U64,
    lag_ms=U64,
    staleness_ms=U64,
    sent_bytes=U64,
)
dw_member = Struct(
    records.Member,
    node_id=U64,
    role=ENUM,
    priority=U32,
    client_address=Chars(64),
    address=Chars(64),
    region=Chars(32),
)
dw_status = Struct(
    records.Status,
    role=ENUM,
    node_id=U64,
    cluster_id=Bytes(16),
    region=Chars(32),
    epoch=U64,
    promised_epoch=U64,
    promised_node=U64,
    fenced=INT,
    mode=ENUM,
    ack=ENUM,
    acks=U32,
    degraded=INT,
    degraded_commits=U64,
    degraded_count=U64,
    written_lsn=U64,
    durable_lsn=U64,
    commit_lsn=U64,
    applied_lsn=U64,
    persisted_lsn=U64,
    oldest_lsn=U64,
    log_bytes=U64,
    staleness_ms=U64,
    commits=U64,
    raw_bytes=U64,
    stored_bytes=U64,
    syncs=U64,
    approximate_keys=U64,
    write_stalled=INT,
    failed=INT,
    stopping=INT,
    primary_state=ENUM,
    primary=Chars(64),
    primary_node=U64,
    primary_client=Chars(64),
    member_count=U32,
    members=Counted(Array(dw_member, 65), "member_count"),
    error=Chars(256),
    scrub_done_bytes=U64,
    scrub_total_bytes=U64,
    scrub_passes=U64,
    damage_found=U64,
    damage_repaired=U64,
    damage_now=U64,
    repaired_blocks=U64,
    scrub_result=Chars(200),
    listen_port=U16,
    bootstraps=U32,
    bootstrap_bytes=U64,
    bootstrap_reused_bytes=U64,
    diverged_files=U64,
    diverged_commits=U64,
    follower_count=U32,
    followers=Counted(Array(dw_follower_status, 64), "follower_count"),
    record_cache_hits=U64,
    record_cache_misses=U64,
    record_cache_bytes=U64,
    format=U32,
    format_reads=U32,
    tokens=U64,
    token_reach_ms=U64,
    expired_keys=U64,
    evicted_keys=U64,
    measured_bytes=U64,
    tls=ENUM,
    tls_plain_links=U32,
    tls_days_left=I64,
    tls_refused=U64,
    tls_name=Chars(72),
    tls_problem=Chars(256),
    archive_state=ENUM,
    archive_behind=INT,
    archived_lsn=U64,
    archive_age_ms=U64,
    archive_lag_ms=U64,
    archive_headroom_bytes=U64,
    archive_headroom_ms=U64,
    archive_gaps=U64,
    archive_gap=Chars(256),
    archive_error=Chars(256),
    apply_delay_ms=U64,
    applied_time_ms=U64,
    delay_short_ms=U64,
    primary_heard_ms=U64,
    hold=dw_hold,
    hold_reached=INT,
    delayed_count=U32,
    delayed_nodes=Counted(Array(U64, 65), "delayed_count"),
    copy_of=Chars(256),
    archive_loss=Chars(256),
    archive_maintenance_error=Chars(512),
    applied_time_ns=U64,
    memory_limit_bytes=U64,
    cache_bytes=U64,
    cache_limit_bytes=U64,
    write_buffer_bytes=U64,
    write_buffer_limit_bytes=U64,
    log_cache_bytes=U64,
    log_cache_limit_bytes=U64,
    write_queue_bytes=U64,
    write_queue_limit_bytes=U64,
    features=Chars(256),
    last_failover=dw_failover,
    catch_up_bytes_per_s=U64,
    catch_up_sent_bytes=U64,
    catch_up_limited=U32,
)
dw_promote_options = Struct(
    dict,
    force=INT,
    handover=INT,
    max_lag_ms=U64,
    timeout_ms=U32,
    min_term=U32,
)
dw_bounds = Struct(
    dict,
    min=I64,
    max=I64,
)
dw_token = Only("bytes", Struct(
    dict,
    bytes=Bytes(16),
))
dw_backup_options = Struct(
    dict,
    bytes_per_s=U64,
    max_replay_ms=U64,
    progress=Callback(INT, ADDRESS, U64, U64, U64),
    progress_arg=ADDRESS,
)
dw_backup_result = Struct(
    records.BackupResult,
    made=INT,
    lsn=U64,
    bytes=U64,
    sent_bytes=U64,
    replay_ms=U64,
)
dw_master_key = Struct(
    dict,
    file=TEXT,
    command=TEXT,
    fn=Callback(INT, ADDRESS, ADDRESS, SIZE, Output(SIZE)),
    arg=ADDRESS,
)
dw_restore_options = Struct(
    dict,
    to_lsn=U64,
    to_time_ns=U64,
    epoch=U64,
    cluster_id=Bytes(16),
    node_id=U64,
    rejoin=INT,
    go_on=INT,
    dry_run=INT,
    master_key=Pointer(dw_master_key),
    progress=Callback(INT, ADDRESS, U64, U64, U64),
    log=Callback(VOID, ADDRESS, ENUM, TEXT),
    arg=ADDRESS,
    successors=TEXT,
)
dw_restore_result = Struct(
    records.RestoreResult,
    lsn=U64,
    epoch=U64,
    time_ns=U64,
    node_id=U64,
    cluster_id=Bytes(16),
    frozen_ns=U64,
    archive_ends=INT,
)
dw_history = Struct(
    records.History,
    unverified=INT,
    gap=ENUM,
    gap_epoch=U64,
    gap_lsn=U64,
    gap_ms=U64,
    reserved=Array(U64, 4),
)
dw_bytes = Only("data", Struct(
    dict,
    data=Counted(BINARY, "size"),
    size=SIZE,
))
dw_field = Struct(
    records.Field,
    name=dw_bytes,
    value=dw_bytes,
)
dw_key_info = Struct(
    records.KeyInfo,
    type=ENUM,
    count=U64,
    bytes=U64,
    deadline_ms=U64,
    reserved=Array(U64, 4),
)
dw_data_key = Struct(
    records.DataKey,
    id=U64,
    created_ns=U64,
    current=INT,
)
dw_erasure = Struct(
    records.Erasure,
    id=Chars(33),
    state=ENUM,
    prefix=U32,
    remote=U32,
    keys=U64,
    requested_ms=U64,
    purged_ms=U64,
    lsn=U64,
    purged_lsn=U64,
    waiting_for=Chars(512),
)
dw_unpurged_node = Struct(
    records.UnpurgedNode,
    node_id=U64,
    address=Chars(64),
)
dw_primary = Struct(
    records.Primary,
    node_id=U64,
    is_self=INT,
    address=Chars(64),
    client_address=Chars(64),
    app_address=Chars(256),
)
dw_coordinator = Struct(
    dict,
    url=TEXT,
    cluster_name=TEXT,
    advertise=TEXT,
    preferred_region=TEXT,
    app_address=TEXT,
    ca=TEXT,
    cert=TEXT,
    key=TEXT,
    user=TEXT,
    password_file=TEXT,
    lease_ttl_ms=U64,
    renew_ms=U64,
    poll_ms=U64,
    candidate_wait_ms=U64,
    cooldown_ms=U64,
    max_lag_ms=U64,
    missed_renewals=U32,
    max_per_hour=U32,
    keep=U32,
    early=U32,
    master_key=Pointer(dw_master_key),
    on_primary=Callback(VOID, ADDRESS, Pointer(dw_primary)),
    cancel=Callback(INT, ADDRESS),
    arg=ADDRESS,
    wait_ms=U64,
)
dw_position = PositionText(Struct(
    dict,
    lsn=U64,
    epoch=U64,
    history=Array(U64, 4),
))
dw_stream_id = Struct(
    records.StreamId,
    ms=U64,
    seq=U64,
)
dw_change = Struct(
    records.Change,
    kind=ENUM,
    flags=U32,
    lsn=U64,
    time_ms=U64,
    node_id=U64,
    user_id=U32,
    position=Pointer(dw_position),
    database=U32,
    key=dw_bytes,
    type=ENUM,
    operation=TEXT,
    deadline_ms=U64,
    value=dw_bytes,
    count=U64,
    list_position=I64,
    field=dw_bytes,
    score=DOUBLE,
    exact_at=U64,
    old_database=U32,
    old_key=dw_bytes,
    id=dw_stream_id,
    max_deleted_id=dw_stream_id,
    entries_added=U64,
    fields=Counted(Pointer(dw_field), "field_count"),
    field_count=SIZE,
    group=dw_bytes,
    consumer=dw_bytes,
    entries_read=I64,
    seen_ms=U64,
    deliveries=U64,
    field_deadline_ms=U64,
)
dw_feed_options = Struct(
    dict,
    from_=Pointer(dw_position),
    consumer=TEXT,
    flags=U32,
    databases=U32,
    prefix=dw_bytes,
    progress_ms=U32,
    read=dw_read_options,
    reserved=Array(U64, 4),
)
dw_dropped = Struct(
    records.Dropped,
    first=U64,
    last=U64,
    exact=INT,
    resume=dw_position,
)
dw_consumer_options = Struct(
    dict,
    from_=Pointer(dw_position),
    retain_bytes=U64,
    snapshot=INT,
    reserved=Array(U64, 4),
)
dw_consumer = Struct(
    records.Consumer,
    name=Chars(65),
    position=dw_position,
    retain_bytes=U64,
    acknowledged_ms=U64,
    lag=U64,
    lag_bytes=U64,
    snapshot=INT,
    trimmed=INT,
    reserved=Array(U64, 4),
)
dw_link_options = Struct(
    dict,
    remotes=TEXT,
    prefixes=Counted(Pointer(dw_bytes), "prefix_count"),
    prefix_count=SIZE,
    user=TEXT,
    credentials=TEXT,
    bytes_per_s=U64,
    priority=ENUM,
    reserved=Array(U64, 4),
)
dw_link_prefixes = Only("data", Struct(
    dict,
    size=SIZE,
    data=Counted(Bytes(256), "size"),
))
dw_link = Struct(
    records.Link,
    name=Chars(65),
    remotes=Chars(1024),
    user=Chars(65),
    credentials=Chars(65),
    prefix_count=SIZE,
    prefixes=Counted(Array(dw_link_prefixes, 16), "prefix_count"),
    bytes_per_s=U64,
    priority=ENUM,
    paused=INT,
    state=ENUM,
    error=Chars(400),
    remote_cluster=Chars(65),
    remote_lsn=U64,
    lag_commits=U64,
    lag_ms=U64,
    received_changes=U64,
    received_bytes=U64,
    connections=U64,
    snapshots=U64,
    clock_offset_ms=U64,
    diverged=U64,
    reserved=Array(U64, 6),
)
dw_member_info = Struct(
    records.MemberInfo,
    node_id=U64,
    incarnation=Bytes(16),
    state=ENUM,
    priority=U32,
    name=Chars(48),
    address=Chars(64),
    client_address=Chars(64),
    region=Chars(32),
    max_lag_ms=U32,
    reserved=Array(U64, 4),
)
dw_membership = Struct(
    records.Membership,
    version=U64,
    mode=ENUM,
    acks=U32,
    ack_regions=U32,
    on_region_loss=ENUM,
    region_timeout_ms=U32,
    pending=INT,
    removed=INT,
    count=U32,
    member=Counted(Array(dw_member_info, 65), "count"),
    reserved=Array(U64, 8),
)
dw_region_info = Struct(
    records.RegionInfo,
    name=Chars(32),
    voters=U32,
    connected=U32,
    in_sync=INT,
)
dw_regions = Struct(
    records.Regions,
    protection=ENUM,
    blocked=INT,
    count=U32,
    region=Counted(Array(dw_region_info, 8), "count"),
    reason=U64,
    reserved=Array(U64, 7),
)
dw_member_options = Struct(
    dict,
    force=INT,
    timeout_ms=U32,
    reserved=Array(U64, 2),
)
dw_merge_rule = Struct(
    records.MergeRule,
    prefix=dw_bytes,
    rule=TEXT,
    version=U64,
)
dw_merge_status = Struct(
    records.MergeStatus,
    name=Chars(64),
    rules=U64,
    linked_prefixes=U64,
    pending_prefixes=U64,
    clusters=U64,
    conflicts=U64,
    conflict_bytes=U64,
    conflicts_total=U64,
    recovering=U64,
    incarnation=U64,
    replaced=U64,
    restored_rights=U64,
    older_clusters=U64,
    unlinked_prefixes=U64,
    puller_clock_offset_ms=U64,
    confirms_starts=U64,
)
dw_conflict = Struct(
    records.Conflict,
    id=U64,
    time_ms=U64,
    database=U32,
    has_field=INT,
    key=dw_bytes,
    field=dw_bytes,
    value=dw_bytes,
    deadline_ms=U64,
    written_ms=U64,
    winner_ms=U64,
    cluster=TEXT,
    winner=TEXT,
    winner_deleted=INT,
    is_description=INT,
)
dw_share = Struct(
    records.Share,
    cluster=Chars(64),
    amount=I64,
    requested=I64,
)
dw_merge_version = Struct(
    records.MergeVersion,
    value=dw_bytes,
    deleted=INT,
    deadline_ms=U64,
    written_ms=U64,
    cluster=TEXT,
)
dw_merge_conflict = Struct(
    records.MergeConflict,
    database=U32,
    key=dw_bytes,
    versions=Counted(Pointer(dw_merge_version), "count"),
    count=SIZE,
)
dw_element = Struct(
    dict,
    name=dw_bytes,
    value=dw_bytes,
    score=DOUBLE,
    id=dw_stream_id,
    deliveries=U64,
)
dw_operation = Struct(
    dict,
    kind=ENUM,
    reverse=INT,
    key=dw_bytes,
    elements=Counted(Pointer(dw_element), "element_count"),
    element_count=SIZE,
    start=I64,
    stop=I64,
    limit=U64,
    min=DOUBLE,
    max=DOUBLE,
    id=dw_stream_id,
    group=dw_bytes,
    consumer=dw_bytes,
    ms=U64,
    reserved=Array(U64, 4),
)
dw_result = Struct(
    dict,
    count=U64,
    id=dw_stream_id,
    elements=Counted(Pointer(dw_element), "element_count"),
    element_count=SIZE,
)
dw_policy = Struct(
    records.Policy,
    kind=ENUM,
    name_len=U32,
    name=Counted(Bytes(256), "name_len"),
    mode=ENUM,
    acks=U32,
    ack_regions=U32,
    read=ENUM,
    max_staleness_ms=U32,
    overload_staleness_ms=U32,
    priority=ENUM,
    write_rate=U32,
    unprotected=INT,
    reserved=Array(U64, 4),
)
dw_prepare_options = Struct(
    dict,
    decider=TEXT,
    participant=U32,
    participants=U32,
    remotes=TEXT,
    user=TEXT,
    credentials=TEXT,
    flags=U32,
    reserved=Array(U64, 4),
)
dw_prepared = Struct(
    records.Prepared,
    id=dw_token,
    state=ENUM,
    flags=U32,
    restored=INT,
    prepared_ms=U64,
    finished_ms=U64,
    age_ms=U64,
    participant=U32,
    participants=U32,
    unconfirmed=U64,
    locks=U32,
    user_id=U32,
    decider=Chars(33),
    remotes=Chars(1024),
    user=Chars(65),
    credentials=Chars(65),
    predates_gap=U64,
    reserved=Array(U64, 3),
)
dw_lock = Struct(
    records.Lock,
    database=U32,
    written=INT,
    is_range=INT,
    key=dw_bytes,
    end=dw_bytes,
)
dw_callbacks = Struct(
    dict,
    log=Callback(VOID, ADDRESS, ENUM, TEXT),
    on_role_change=Callback(VOID, ADDRESS, Pointer(dw_role_event)),
    on_primary=Callback(VOID, ADDRESS, Pointer(dw_primary)),
    may_follow=Callback(INT, ADDRESS, TEXT),
    key=Callback(INT, ADDRESS, ADDRESS, SIZE, Output(SIZE)),
    resolver=Callback(INT, ADDRESS, Pointer(dw_merge_conflict), Output(dw_merge_version)),
    arg=ADDRESS,
)
dw_relay = Struct(
    dict,
    callbacks=dw_callbacks,
    commit=Callback(VOID, ADDRESS, INT, U64),
    fd=INT,
)
dw_completion = Struct(
    dict,
    tag=U32,
    rc=INT,
    lsn=U64,
)
dw_residency = Struct(
    records.Residency,
    kind=ENUM,
    name_len=U32,
    name=Counted(Bytes(513), "name_len"),
    regions=Chars(256),
    reserved=Array(U64, 4),
)
dw_copy = Struct(
    records.Copy,
    kind=ENUM,
    node_id=U64,
    name=Chars(513),
    prefix_len=U32,
    prefix=Counted(Bytes(256), "prefix_len"),
    regions=Chars(256),
    sources=U32,
    permitted=INT,
    reserved=Array(U64, 4),
)
dw_server_options = Struct(
    dict,
    role=ENUM,
    app_address=TEXT,
    on_primary=Callback(VOID, ADDRESS, Pointer(dw_primary)),
    on_role_change=Callback(VOID, ADDRESS, Pointer(dw_role_event)),
    log=Callback(VOID, ADDRESS, ENUM, TEXT),
    cancel=Callback(INT, ADDRESS),
    arg=ADDRESS,
    wait_ms=U64,
)
dw_slot = Struct(
    records.Slot,
    state=ENUM,
    shard=Chars(33),
    primary=Chars(64),
    reserved=Array(U64, 4),
)
dw_shard = Struct(
    records.Shard,
    name=Chars(33),
    primary=Chars(64),
    error=Chars(256),
    own=INT,
    removed=INT,
    reachable=INT,
    confirmed=INT,
    followers=U32,
    slots=U32,
    retained_slots=U32,
    differences=U32,
    primary_node=U64,
    epoch=U64,
    unreachable_ms=U64,
    unarchived_ms=U64,
    awaited=INT,
    reserved=Array(U64, 3),
)
dw_shard_status = Struct(
    records.ShardStatus,
    name=Chars(33),
    deployment=Chars(33),
    confirmed=INT,
    removed=INT,
    replaced=INT,
    shards=U32,
    reachable_shards=U32,
    served_slots=U32,
    importing_slots=U32,
    retained_slots=U32,
    garbage_slots=U32,
    planned_slots=U32,
    unserved_slots=U32,
    move_stage=Chars(16),
    move_source=Chars(33),
    move_error=Chars(256),
    move_keys=U64,
    move_bytes=U64,
    move_source_keys=U64,
    move_source_keys_total=U64,
    move_lag_commits=U64,
    move_stalled_ms=U64,
    move_bytes_per_s=U64,
    moves=U64,
    failed_attempts=U64,
    copied_keys=U64,
    copied_bytes=U64,
    deleted_keys=U64,
    last_hold_us=U64,
    waiting=INT,
    reserved=Array(U64, 7),
)
dw_remote_options = Struct(
    dict,
    user=TEXT,
    credentials_dir=TEXT,
    database=U32,
    timeout_ms=U32,
    reserved=Array(U64, 4),
)
dw_participant = Struct(
    records.Participant,
    engine=ADDRESS,
    txn=ADDRESS,
    remote=ADDRESS,
)
dw_across_options = Struct(
    dict,
    remotes=TEXT,
    user=TEXT,
    credentials=TEXT,
    timeout_ms=U32,
    flags=U32,
    reserved=Array(U64, 4),
)
dw_across_result = Struct(
    records.AcrossResult,
    id=dw_token,
    state=ENUM,
    decider=Chars(33),
    reserved=Array(U64, 4),
)

dw_options_init_sized = Function("dw_options_init_sized", VOID, Output(dw_options), SIZE)
dw_open_sized = Function("dw_open_sized", INT, TEXT, Pointer(dw_options), SIZE, Output(ADDRESS))
dw_status_get_sized = Function("dw_status_get_sized", INT, ADDRESS, Output(dw_status), SIZE)
dw_options_init = Function("dw_options_init", VOID, Output(dw_options))
dw_open = Function("dw_open", INT, TEXT, Pointer(dw_options), Output(ADDRESS))
dw_open_read_only = Function("dw_open_read_only", INT, TEXT, Pointer(dw_options), Output(ADDRESS))
dw_stop = Function("dw_stop", VOID, ADDRESS)
dw_close = Function("dw_close", INT, ADDRESS)
dw_promote = Function("dw_promote", INT, ADDRESS, Pointer(dw_promote_options))
dw_hold_at = Function("dw_hold_at", INT, ADDRESS, Pointer(dw_hold))
dw_follow = Function("dw_follow", INT, ADDRESS, TEXT)
dw_rejoin = Function("dw_rejoin", INT, ADDRESS, TEXT)
dw_put = Function("dw_put", INT, ADDRESS, Pointer(dw_write_options), DATA, DATA, Output(U64))
dw_delete = Function("dw_delete", INT, ADDRESS, Pointer(dw_write_options), DATA, Output(U64))
dw_batch_create = Function("dw_batch_create", ADDRESS)
dw_batch_destroy = Function("dw_batch_destroy", VOID, ADDRESS)
dw_batch_clear = Function("dw_batch_clear", VOID, ADDRESS)
dw_batch_count = Function("dw_batch_count", U32, ADDRESS)
dw_batch_put = Function("dw_batch_put", INT, ADDRESS, DATA, DATA)
dw_batch_delete = Function("dw_batch_delete", INT, ADDRESS, DATA)
dw_write = Function("dw_write", INT, ADDRESS, Pointer(dw_write_options), ADDRESS, Output(U64))
dw_write_async = Function("dw_write_async", INT, ADDRESS, Pointer(dw_write_options), ADDRESS, Callback(VOID, ADDRESS, INT, U64), ADDRESS)
dw_write_try = Function("dw_write_try", INT, ADDRESS, Pointer(dw_write_options), ADDRESS, Callback(VOID, ADDRESS, INT, U64), ADDRESS)
dw_drain = Function("dw_drain", INT, ADDRESS, U32)
dw_sync = Function("dw_sync", INT, ADDRESS, Output(U64))
dw_wait = Function("dw_wait", INT, ADDRESS, U64, Pointer(dw_write_options))
dw_get = Function("dw_get", INT, ADDRESS, Pointer(dw_read_options), DATA, Output(dw_value))
dw_value_release = Function("dw_value_release", VOID, Output(dw_value))
dw_get_into = Function("dw_get_into", INT, ADDRESS, Pointer(dw_read_options), DATA, ADDRESS, SIZE, Output(SIZE))
dw_get_many = Function("dw_get_many", INT, ADDRESS, Pointer(dw_read_options), SIZE, Pointer(BINARY), Pointer(SIZE), Output(dw_value), Output(INT))
dw_snapshot_create = Function("dw_snapshot_create", INT, ADDRESS, Pointer(dw_read_options), Output(ADDRESS))
dw_snapshot_destroy = Function("dw_snapshot_destroy", VOID, ADDRESS)
dw_snapshot_lsn = Function("dw_snapshot_lsn", U64, ADDRESS)
dw_snapshot_get = Function("dw_snapshot_get", INT, ADDRESS, DATA, Output(dw_value))
dw_iter_create = Function("dw_iter_create", INT, ADDRESS, Pointer(dw_read_options), Output(ADDRESS))
dw_iter_create_range = Function("dw_iter_create_range", INT, ADDRESS, Pointer(dw_read_options), Pointer(dw_range), Output(ADDRESS))
dw_iter_create_prefix = Function("dw_iter_create_prefix", INT, ADDRESS, Pointer(dw_read_options), DATA, Output(ADDRESS))
dw_snapshot_iter = Function("dw_snapshot_iter", INT, ADDRESS, Pointer(dw_range), Output(ADDRESS))
dw_iter_destroy = Function("dw_iter_destroy", VOID, ADDRESS)
dw_iter_seek = Function("dw_iter_seek", VOID, ADDRESS, DATA)
dw_iter_seek_first = Function("dw_iter_seek_first", VOID, ADDRESS)
dw_iter_seek_last = Function("dw_iter_seek_last", VOID, ADDRESS)
dw_iter_next = Function("dw_iter_next", VOID, ADDRESS)
dw_iter_prev = Function("dw_iter_prev", VOID, ADDRESS)
dw_iter_valid = Function("dw_iter_valid", INT, ADDRESS)
dw_iter_key = Function("dw_iter_key", ADDRESS, ADDRESS, Output(SIZE))
dw_iter_value = Function("dw_iter_value", ADDRESS, ADDRESS, Output(SIZE))
dw_iter_status = Function("dw_iter_status", INT, ADDRESS)
dw_now_ms = Function("dw_now_ms", U64, ADDRESS)
dw_batch_put_until = Function("dw_batch_put_until", INT, ADDRESS, DATA, DATA, U64)
dw_batch_put_for = Function("dw_batch_put_for", INT, ADDRESS, DATA, DATA, U64)
dw_put_for = Function("dw_put_for", INT, ADDRESS, Pointer(dw_write_options), DATA, DATA, U64, Output(U64))
dw_get_deadline = Function("dw_get_deadline", INT, ADDRESS, Pointer(dw_read_options), DATA, Output(dw_value), Output(U64))
dw_iter_deadline = Function("dw_iter_deadline", U64, ADDRESS)
dw_get_at = Function("dw_get_at", INT, ADDRESS, Pointer(dw_read_options), DATA, Output(dw_value), Output(dw_point))
dw_snapshot_point = Function("dw_snapshot_point", dw_point, ADDRESS)
dw_iter_point = Function("dw_iter_point", dw_point, ADDRESS)
dw_batch_if_absent = Function("dw_batch_if_absent", INT, ADDRESS, DATA)
dw_batch_if_present = Function("dw_batch_if_present", INT, ADDRESS, DATA)
dw_batch_if_value = Function("dw_batch_if_value", INT, ADDRESS, DATA, DATA)
dw_batch_if_unchanged = Function("dw_batch_if_unchanged", INT, ADDRESS, DATA, Pointer(dw_point))
dw_batch_add = Function("dw_batch_add", INT, ADDRESS, DATA, I64, Pointer(dw_bounds))
dw_add = Function("dw_add", INT, ADDRESS, Pointer(dw_write_options), DATA, I64, Pointer(dw_bounds), Output(I64), Output(U64))
dw_added = Function("dw_added", U32, Output(I64), U32)
dw_token_make = Function("dw_token_make", INT, Output(dw_token))
dw_batch_token = Function("dw_batch_token", INT, ADDRESS, Pointer(dw_token))
dw_outcome = Function("dw_outcome", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), Output(U64))
dw_reserve = Function("dw_reserve", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), DATA, I64, U64, Output(U64))
dw_confirm = Function("dw_confirm", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), Output(U64))
dw_cancel = Function("dw_cancel", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), Output(U64))
dw_failed_condition = Function("dw_failed_condition", U32)
dw_txn_begin = Function("dw_txn_begin", INT, ADDRESS, Pointer(dw_read_options), Output(ADDRESS))
dw_txn_get = Function("dw_txn_get", INT, ADDRESS, DATA, Output(dw_value))
dw_txn_iter = Function("dw_txn_iter", INT, ADDRESS, Pointer(dw_range), Output(ADDRESS))
dw_txn_put = Function("dw_txn_put", INT, ADDRESS, DATA, DATA)
dw_txn_delete = Function("dw_txn_delete", INT, ADDRESS, DATA)
dw_txn_batch = Function("dw_txn_batch", ADDRESS, ADDRESS)
dw_txn_commit = Function("dw_txn_commit", INT, ADDRESS, Pointer(dw_write_options), Output(U64))
dw_txn_commit_async = Function("dw_txn_commit_async", INT, ADDRESS, Pointer(dw_write_options), Callback(VOID, ADDRESS, INT, U64), ADDRESS)
dw_txn_commit_try = Function("dw_txn_commit_try", INT, ADDRESS, Pointer(dw_write_options), Callback(VOID, ADDRESS, INT, U64), ADDRESS)
dw_txn_destroy = Function("dw_txn_destroy", VOID, ADDRESS)
dw_reads_changed = Function("dw_reads_changed", INT)
dw_transact = Function("dw_transact", INT, ADDRESS, Pointer(dw_write_options), Callback(INT, ADDRESS, ADDRESS), ADDRESS, Output(U64))
dw_backup = Function("dw_backup", INT, ADDRESS, TEXT, Pointer(dw_backup_options), Output(dw_backup_result))
dw_backup_sized = Function("dw_backup_sized", INT, ADDRESS, TEXT, Pointer(dw_backup_options), SIZE, Output(dw_backup_result), SIZE)
dw_go_on = Function("dw_go_on", INT, ADDRESS, Output(U64))
dw_status_get = Function("dw_status_get", INT, ADDRESS, Output(dw_status))
dw_uncounted_followers = Function("dw_uncounted_followers", U32, ADDRESS, Output(U64), U32)
dw_forget = Function("dw_forget", INT, ADDRESS, U64)
dw_upgrade_finish = Function("dw_upgrade_finish", INT, ADDRESS, Output(U64))
dw_settings_differ = Function("dw_settings_differ", U32, ADDRESS, ADDRESS, U32)
dw_problems = Function("dw_problems", U32, ADDRESS, ADDRESS, U32)
dw_failover_ready = Function("dw_failover_ready", INT, ADDRESS, ADDRESS, U32)
dw_rc_name = Function("dw_rc_name", ADDRESS, INT)
dw_last_error = Function("dw_last_error", ADDRESS)
dw_last_in_doubt = Function("dw_last_in_doubt", INT, Output(U64))
dw_version = Function("dw_version", ADDRESS)
dw_options_change = Function("dw_options_change", INT, ADDRESS, Pointer(dw_options), SIZE)
dw_restore = Function("dw_restore", INT, TEXT, TEXT, Pointer(dw_restore_options), SIZE, Output(dw_restore_result), SIZE)
dw_history_get = Function("dw_history_get", INT, ADDRESS, Output(dw_history))
dw_declare_copy = Function("dw_declare_copy", INT, ADDRESS)
dw_declare_copy_dir = Function("dw_declare_copy_dir", INT, TEXT)
dw_key_describe = Function("dw_key_describe", INT, ADDRESS, Pointer(dw_read_options), DATA, Output(dw_key_info))
dw_iter_show_collections = Function("dw_iter_show_collections", VOID, ADDRESS, INT)
dw_iter_type = Function("dw_iter_type", ENUM, ADDRESS)
dw_hash_get = Function("dw_hash_get", INT, ADDRESS, Pointer(dw_read_options), DATA, DATA, Output(dw_value))
dw_set_find = Function("dw_set_find", INT, ADDRESS, Pointer(dw_read_options), DATA, DATA)
dw_fields_create = Function("dw_fields_create", INT, ADDRESS, DATA, ENUM, Output(ADDRESS))
dw_fields_destroy = Function("dw_fields_destroy", VOID, ADDRESS)
dw_fields_count = Function("dw_fields_count", U64, ADDRESS)
dw_fields_at = Function("dw_fields_at", INT, ADDRESS, U64, Output(dw_field))
dw_fields_find = Function("dw_fields_find", INT, ADDRESS, DATA, Output(dw_bytes))
dw_hash_put = Function("dw_hash_put", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), DATA, Pointer(dw_field), SIZE, Output(U64), Output(U64))
dw_hash_delete = Function("dw_hash_delete", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), DATA, Pointer(dw_bytes), SIZE, Output(U64), Output(U64))
dw_set_add = Function("dw_set_add", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), DATA, Pointer(dw_bytes), SIZE, Output(U64), Output(U64))
dw_set_remove = Function("dw_set_remove", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), DATA, Pointer(dw_bytes), SIZE, Output(U64), Output(U64))
dw_open_encrypted = Function("dw_open_encrypted", INT, TEXT, Pointer(dw_options), SIZE, Pointer(dw_master_key), Output(ADDRESS))
dw_open_read_only_encrypted = Function("dw_open_read_only_encrypted", INT, TEXT, Pointer(dw_options), Pointer(dw_master_key), Output(ADDRESS))
dw_keys_change = Function("dw_keys_change", INT, ADDRESS, ENUM)
dw_keys_list = Function("dw_keys_list", INT, ADDRESS, Output(U64), Output(dw_data_key), SIZE, Output(SIZE))
dw_erase = Function("dw_erase", INT, ADDRESS, Pointer(dw_write_options), DATA, U32, Output(dw_erasure))
dw_erasure_list = Function("dw_erasure_list", INT, ADDRESS, Output(dw_erasure), SIZE, Output(SIZE))
dw_erasure_get = Function("dw_erasure_get", INT, ADDRESS, TEXT, Output(dw_erasure))
dw_erasure_unpurged_nodes = Function("dw_erasure_unpurged_nodes", INT, ADDRESS, TEXT, Output(dw_unpurged_node), SIZE, Output(SIZE))
dw_erasure_kept_keys = Function("dw_erasure_kept_keys", INT, ADDRESS, TEXT, Output(U64))
dw_coordinator_init = Function("dw_coordinator_init", VOID, Output(dw_coordinator), SIZE)
dw_open_coordinated = Function("dw_open_coordinated", INT, TEXT, Pointer(dw_options), SIZE, Pointer(dw_coordinator), SIZE, Output(ADDRESS))
dw_primary_get = Function("dw_primary_get", INT, ADDRESS, Output(dw_primary))
dw_position_format = Function("dw_position_format", ADDRESS, Pointer(dw_position), ADDRESS)
dw_position_parse = Function("dw_position_parse", INT, TEXT, SIZE, Output(dw_position))
dw_feed_open = Function("dw_feed_open", INT, ADDRESS, Pointer(dw_feed_options), Output(ADDRESS))
dw_feed_close = Function("dw_feed_close", VOID, ADDRESS)
dw_feed_next = Function("dw_feed_next", INT, ADDRESS, U32, Output(ADDRESS))
dw_feed_position = Function("dw_feed_position", INT, ADDRESS, Output(dw_position))
dw_feed_dropped = Function("dw_feed_dropped", INT, ADDRESS, Output(dw_dropped))
dw_consumer_create = Function("dw_consumer_create", INT, ADDRESS, Pointer(dw_write_options), TEXT, Pointer(dw_consumer_options))
dw_consumer_ack = Function("dw_consumer_ack", INT, ADDRESS, Pointer(dw_write_options), TEXT, Pointer(dw_position))
dw_consumer_remove = Function("dw_consumer_remove", INT, ADDRESS, Pointer(dw_write_options), TEXT)
dw_consumer_list = Function("dw_consumer_list", INT, ADDRESS, Pointer(dw_read_options), Output(dw_consumer), SIZE, Output(SIZE))
dw_link_add = Function("dw_link_add", INT, ADDRESS, Pointer(dw_write_options), TEXT, Pointer(dw_link_options))
dw_link_pause = Function("dw_link_pause", INT, ADDRESS, Pointer(dw_write_options), TEXT)
dw_link_resume = Function("dw_link_resume", INT, ADDRESS, Pointer(dw_write_options), TEXT)
dw_link_remove = Function("dw_link_remove", INT, ADDRESS, Pointer(dw_write_options), TEXT)
dw_link_list = Function("dw_link_list", INT, ADDRESS, Pointer(dw_read_options), Output(dw_link), SIZE, Output(SIZE))
dw_link_state_name = Function("dw_link_state_name", ADDRESS, ENUM)
dw_link_priority_name = Function("dw_link_priority_name", ADDRESS, ENUM)
dw_member_list = Function("dw_member_list", INT, ADDRESS, Output(dw_membership))
dw_regions_get = Function("dw_regions_get", INT, ADDRESS, Output(dw_regions))
dw_member_add = Function("dw_member_add", INT, ADDRESS, TEXT, Pointer(dw_member_options))
dw_member_remove = Function("dw_member_remove", INT, ADDRESS, TEXT, Pointer(dw_member_options))
dw_member_set = Function("dw_member_set", INT, ADDRESS, TEXT, TEXT, TEXT, Pointer(dw_member_options))
dw_cluster_set = Function("dw_cluster_set", INT, ADDRESS, TEXT, TEXT, Pointer(dw_member_options))
dw_merge_set_name = Function("dw_merge_set_name", INT, ADDRESS, TEXT)
dw_merge_forget = Function("dw_merge_forget", INT, ADDRESS, TEXT, U32)
dw_merge_stop_waiting = Function("dw_merge_stop_waiting", INT, ADDRESS, TEXT)
dw_merge_confirm_starts = Function("dw_merge_confirm_starts", INT, ADDRESS, INT)
dw_merge_replace = Function("dw_merge_replace", INT, ADDRESS, TEXT, U64)
dw_merge_unlink = Function("dw_merge_unlink", INT, ADDRESS, DATA, U32)
dw_merge_relink = Function("dw_merge_relink", INT, ADDRESS, DATA, U32)
dw_merge_set_rule = Function("dw_merge_set_rule", INT, ADDRESS, DATA, TEXT, U32)
dw_merge_rules = Function("dw_merge_rules", INT, ADDRESS, Callback(INT, ADDRESS, Pointer(dw_merge_rule)), ADDRESS)
dw_merge_get_status = Function("dw_merge_get_status", INT, ADDRESS, Output(dw_merge_status))
dw_conflicts_list = Function("dw_conflicts_list", INT, ADDRESS, U64, SIZE, Callback(INT, ADDRESS, Pointer(dw_conflict)), ADDRESS)
dw_conflict_get = Function("dw_conflict_get", INT, ADDRESS, U64, Callback(INT, ADDRESS, Pointer(dw_conflict)), ADDRESS)
dw_conflict_restore = Function("dw_conflict_restore", INT, ADDRESS, Pointer(dw_write_options), U64, Output(U64))
dw_merge_shares = Function("dw_merge_shares", INT, ADDRESS, U32, DATA, Output(dw_share), Output(SIZE))
dw_merge_set_resolver = Function("dw_merge_set_resolver", INT, ADDRESS, Callback(INT, ADDRESS, Pointer(dw_merge_conflict), Output(dw_merge_version)), ADDRESS)
dw_result_release = Function("dw_result_release", VOID, Output(dw_result))
dw_query = Function("dw_query", INT, ADDRESS, Pointer(dw_read_options), Pointer(dw_operation), Output(dw_result))
dw_snapshot_query = Function("dw_snapshot_query", INT, ADDRESS, Pointer(dw_operation), Output(dw_result))
dw_operate = Function("dw_operate", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), Pointer(dw_operation), Output(dw_result), Output(U64))
dw_txn_operate = Function("dw_txn_operate", INT, ADDRESS, Pointer(dw_operation), Output(dw_result))
dw_policy_set = Function("dw_policy_set", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_policy))
dw_policy_remove = Function("dw_policy_remove", INT, ADDRESS, Pointer(dw_write_options), ENUM, DATA)
dw_policy_list = Function("dw_policy_list", INT, ADDRESS, Output(dw_policy), SIZE, Output(SIZE))
dw_overload_target_set = Function("dw_overload_target_set", INT, ADDRESS, U32)
dw_prepared_make_id = Function("dw_prepared_make_id", INT, ADDRESS, Output(dw_token))
dw_txn_prepare = Function("dw_txn_prepare", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), Pointer(dw_prepare_options), Output(U64))
dw_prepared_commit = Function("dw_prepared_commit", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), U32, Output(U64))
dw_prepared_abort = Function("dw_prepared_abort", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), U32, Output(U64))
dw_prepared_decision = Function("dw_prepared_decision", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), TEXT, U32, Output(ENUM))
dw_prepared_confirm = Function("dw_prepared_confirm", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), TEXT, U32, U32, Output(ENUM))
dw_prepared_forget = Function("dw_prepared_forget", INT, ADDRESS, Pointer(dw_write_options), Pointer(dw_token), U32)
dw_prepared_list = Function("dw_prepared_list", INT, ADDRESS, Pointer(dw_read_options), Output(dw_prepared), SIZE, Output(SIZE))
dw_prepared_get = Function("dw_prepared_get", INT, ADDRESS, Pointer(dw_read_options), Pointer(dw_token), Output(dw_prepared))
dw_prepared_locks = Function("dw_prepared_locks", INT, ADDRESS, Pointer(dw_read_options), Pointer(dw_token), Callback(INT, ADDRESS, Pointer(dw_lock)), ADDRESS)
dw_txn_state_name = Function("dw_txn_state_name", ADDRESS, ENUM)
dw_relay_open = Function("dw_relay_open", INT, Pointer(dw_callbacks), Output(dw_relay))
dw_relay_tag = Function("dw_relay_tag", ADDRESS, Pointer(dw_relay), U32)
dw_relay_next = Function("dw_relay_next", INT, Pointer(dw_relay), Output(dw_completion))
dw_relay_close = Function("dw_relay_close", VOID, Pointer(dw_relay))
dw_residency_set = Function("dw_residency_set", INT, ADDRESS, Pointer(dw_write_options), ENUM, DATA, TEXT)
dw_residency_remove = Function("dw_residency_remove", INT, ADDRESS, Pointer(dw_write_options), ENUM, DATA)
dw_residency_list = Function("dw_residency_list", INT, ADDRESS, Output(dw_residency), SIZE, Output(SIZE))
dw_residency_copies = Function("dw_residency_copies", INT, ADDRESS, Callback(INT, ADDRESS, Pointer(dw_copy)), ADDRESS)
dw_residency_forget = Function("dw_residency_forget", INT, ADDRESS, Pointer(dw_write_options), TEXT)
dw_server_open = Function("dw_server_open", INT, Pointer(TEXT), Pointer(dw_server_options), SIZE, Output(ADDRESS))
dw_server_ports = Function("dw_server_ports", INT, ADDRESS, Output(U16), Output(U16))
dw_server_set = Function("dw_server_set", INT, ADDRESS, TEXT, TEXT)
dw_server_get = Function("dw_server_get", INT, ADDRESS, TEXT, Output(dw_value))
dw_server_reload = Function("dw_server_reload", INT, ADDRESS)
dw_metrics = Function("dw_metrics", INT, ADDRESS, Output(dw_value))
dw_key_slot = Function("dw_key_slot", U32, DATA)
dw_slot_get = Function("dw_slot_get", INT, ADDRESS, U32, Output(dw_slot))
dw_shard_list = Function("dw_shard_list", INT, ADDRESS, Output(dw_shard), SIZE, Output(SIZE))
dw_shard_status_get = Function("dw_shard_status_get", INT, ADDRESS, Output(dw_shard_status))
dw_remote_open = Function("dw_remote_open", INT, TEXT, Pointer(dw_remote_options), Output(ADDRESS))
dw_remote_close = Function("dw_remote_close", VOID, ADDRESS)
dw_remote_call = Function("dw_remote_call", INT, ADDRESS, Pointer(dw_bytes), SIZE, Output(dw_bytes))
dw_remote_queue = Function("dw_remote_queue", INT, ADDRESS, Pointer(dw_bytes), SIZE)
dw_remote_discard = Function("dw_remote_discard", VOID, ADDRESS)
dw_commit_across = Function("dw_commit_across", INT, Pointer(dw_participant), SIZE, Pointer(dw_across_options), Output(dw_across_result))
dw_recover_across = Function("dw_recover_across", INT, Output(ADDRESS), SIZE)
