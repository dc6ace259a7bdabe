/* The key distribution of YCSB: a Zipfian rank among ten billion items, hashed onto the records so that the popular
 * records are scattered. The method is from Gray et al., "Quickly Generating Billion-Record Synthetic Databases". */
#ifndef BENCH_SUPPORT_ZIPF_H
#define BENCH_SUPPORT_ZIPF_H

#include <math.h>
#include <stdint.h>

#define ZIPF_THETA 0.99
#define ZIPF_ITEMS 1e10
#define ZIPF_ZETA 26.46902820178302 /* the sum of 1 / i^ZIPF_THETA for i from 1 to ZIPF_ITEMS */

/* Maps a uniform number in [0, 1) to a rank. Rank 0 is the most popular. */
static inline uint64_t zipf_rank(double uniform) {
  const double zeta2 = 1 + pow(0.5, ZIPF_THETA);
  const double eta = (1 - pow(2 / ZIPF_ITEMS, 1 - ZIPF_THETA)) / (1 - zeta2 / ZIPF_ZETA);
  if (uniform * ZIPF_ZETA < zeta2) return uniform * ZIPF_ZETA >= 1;
  return (uint64_t)(ZIPF_ITEMS * pow(1 - eta * (1 - uniform), 1 / (1 - ZIPF_THETA)));
}

/* The absolute value of the signed 64-bit FNV-1a hash of x, least significant byte first. */
static inline uint64_t zipf_hash(uint64_t x) {
  uint64_t hash = 0xcbf29ce484222325u;
  for (int shift = 0; shift < 64; shift += 8) hash = (hash ^ ((x >> shift) & 0xff)) * 0x100000001b3u;
  return hash >> 63 ? 0 - hash : hash;
}

/* Maps a uniform number in [0, 1) to a record number below `records`. */
static inline uint64_t zipf_record(double uniform, uint64_t records) {
  return zipf_hash(zipf_rank(uniform)) % records;
}

#endif
