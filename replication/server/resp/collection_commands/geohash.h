/* Positions on the Earth as the scores of a sorted set, and the ranges of scores that cover an area. The results must
 * equal those of Redis to the last bit, so the order of the arithmetic matters. Any thread may call these functions.
 *
 * A score interleaves 26 bits of longitude with 26 bits of latitude. The scores that share their first 2 * L bits are
 * therefore one cell of a grid with 2^L columns and rows. L is called the level of the grid. */
#ifndef DW_RESP_COLLECTION_COMMANDS_GEOHASH_H
#define DW_RESP_COLLECTION_COMMANDS_GEOHASH_H

#include <stdbool.h>
#include <stddef.h>

#define GEOHASH_TEXT_BYTES 11u
#define GEO_MAX_CELLS 9u

struct geo_point {
  double longitude, latitude; /* in degrees */
};

bool geo_is_valid(struct geo_point); /* the regions around the poles cannot be stored */
double geo_score(struct geo_point);  /* the point must be valid */
/* Returns the center of the smallest cell. Any score gives a valid point. */
struct geo_point geo_point_of(double score);
/* Writes the standard geohash of a valid point, without a terminating NUL. */
void geo_hash_text(struct geo_point, char out[GEOHASH_TEXT_BYTES]);
double geo_distance(struct geo_point, struct geo_point); /* in meters, on a sphere */

struct geo_area {
  enum geo_shape { GEO_NO_SHAPE, GEO_CIRCLE, GEO_BOX, GEO_POLYGON } shape;
  struct geo_point center;
  double unit;                      /* in meters; the next three are multiples of it */
  double radius, width, height;     /* of a circle or a box */
  const struct geo_point *vertices; /* of a polygon, whose edges are straight in longitude and latitude; borrowed */
  size_t vertex_count;
};
struct geo_point geo_centroid(const struct geo_point *vertices, size_t count);
/* If the area contains the point, also sets *meters to its distance from the center. */
bool geo_contains(const struct geo_area *, struct geo_point, double *meters);

/* The scores from `from` up to, but not including, `to`. */
struct geo_cell {
  double from, to;
};
/* Finds distinct cells that cover the area and are about as large as it is, and returns their number. They are in the
 * order in which Redis searches them, which decides the result of COUNT with ANY. */
size_t geo_cover(const struct geo_area *, struct geo_cell cells[GEO_MAX_CELLS]);

#endif
