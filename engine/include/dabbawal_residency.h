/* Residency: replicated rules that keep data in permitted regions. The conventions of dabbawal.h apply.
 * docs/operations/security/residency.md explains what a node checks, and what it cannot prevent.
 * Under rules, dw_backup and dw_promote can also return DW_RESIDENCY. */
#ifndef DABBAWAL_RESIDENCY_H
#define DABBAWAL_RESIDENCY_H

#include "dabbawal.h"

#ifdef __cplusplus
extern "C" {
#endif

#define DW_MAX_RESIDENCY_ENTRIES 256   /* rules and archives together */
#define DW_RESIDENCY_NAME_BYTES 513    /* with the terminator */
#define DW_RESIDENCY_REGIONS_BYTES 256 /* with the terminator */

typedef enum {
  /* Keys that begin with the name, in every database, may be sent only to the regions. An empty name covers the whole
   * cluster. A key must satisfy every rule that matches it. The name has at most DW_MAX_PREFIX_BYTES. */
  DW_RESIDENCY_RULE,
  /* The operator declares that the archive with this URL stores its data in the regions. */
  DW_RESIDENCY_ARCHIVE
} dw_residency_kind;

typedef struct {
  dw_residency_kind kind;
  uint32_t name_len;
  char name[DW_RESIDENCY_NAME_BYTES];       /* any bytes, followed by a terminator */
  char regions[DW_RESIDENCY_REGIONS_BYTES]; /* separated by commas */
  uint64_t reserved[4];
} dw_residency;

/* Creates or replaces a rule or an archive's declaration. `regions` is "REGION[,REGION...]". Waits until the change is
 * on so many disks that no promotion can lose it. The first entry upgrades the cluster to data format 3. Any thread, on
 * the primary. The options may be NULL.
 * Errors: those of dw_write; DW_RESIDENCY (an existing copy violates the entry; the message lists as many as fit),
 * DW_INVALID, DW_UNSUPPORTED (a node runs an older release). It is safe to repeat a call that ended in doubt. */
DW_API int dw_residency_set(dw_engine *, const dw_write_options *, dw_residency_kind, const void *name, size_t name_len,
                            const char *regions);

/* Removes an entry. Like dw_residency_set, but removing a rule is an ordinary write. DW_NOT_FOUND means that there is
 * no such entry. */
DW_API int dw_residency_remove(dw_engine *, const dw_write_options *, dw_residency_kind, const void *name,
                               size_t name_len);

/* Copies up to `cap` of this node's entries, sorted by kind and name, and sets *count to the number of all. Any thread,
 * on any node; does not wait for disk or network. Errors: DW_INVALID (a NULL argument), DW_NO_MEMORY. */
DW_API int dw_residency_list(dw_engine *, dw_residency *out, size_t cap, size_t *count);

typedef enum { DW_COPY_NODE, DW_COPY_ARCHIVE, DW_COPY_CLUSTER } dw_copy_kind;

/* Where a copy's region comes from. A copy can have more than one source. */
enum { DW_REGION_FROM_MEMBERSHIP = 1, DW_REGION_FROM_CERTIFICATE = 2, DW_REGION_FROM_DECLARATION = 4 };

typedef struct {
  dw_copy_kind kind;
  uint64_t node_id;                   /* of a node */
  char name[DW_RESIDENCY_NAME_BYTES]; /* a node's name or address, an archive's URL, or a linked cluster's name */
  uint32_t prefix_len;                /* a linked cluster has only the keys with this prefix */
  char prefix[DW_MAX_PREFIX_BYTES + 1];
  char regions[DW_RESIDENCY_REGIONS_BYTES]; /* empty if unknown; all of them must be permitted */
  unsigned sources;                         /* DW_REGION_FROM_* */
  int permitted;                            /* by the rules that this node has */
  uint64_t reserved[4];
} dw_copy;

/* Calls `visit` for each copy of the data that this node knows: itself, the members, its present and former followers,
 * the archives, and the clusters that have pulled from this one. The dw_copy is valid during the call. A result other
 * than DW_OK stops the listing and is returned. Any thread, on any node. Errors: those of dw_iter_create. */
DW_API int dw_residency_copies(dw_engine *, int (*visit)(void *arg, const dw_copy *), void *arg);

/* Stops counting a linked cluster as a copy. Call it on the primary, after that cluster has deleted the data. Errors:
 * those of dw_write; DW_NOT_FOUND if no cluster with this name has pulled. */
DW_API int dw_residency_forget(dw_engine *, const dw_write_options *, const char *cluster);

#ifdef __cplusplus
}
#endif

#endif
