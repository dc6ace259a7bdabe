/* The engine's modules. This list is the only place where the core names them.
 *
 * For each NAME, the module's folder defines `const struct engine_module NAME_module` (modules.h) and, if the module
 * has state, `struct NAME`. The engine calls the modules in this order, and destroys them in the reverse order. */
#ifndef DW_ENGINE_MODULES_LIST_H
#define DW_ENGINE_MODULES_LIST_H

#define ENGINE_MODULES(X)                                                                                              \
  X(encryption) /* first, because the other system records may be encrypted */                                         \
  X(membership_state)                                                                                                  \
  X(residency)                                                                                                         \
  X(policies)                                                                                                          \
  X(prepared_state)                                                                                                    \
  X(merge)                                                                                                             \
  X(migration)                                                                                                         \
  X(shard)                                                                                                             \
  X(erasures)                                                                                                          \
  X(consumers)                                                                                                         \
  X(reservations)                                                                                                      \
  X(token_table)

#endif
