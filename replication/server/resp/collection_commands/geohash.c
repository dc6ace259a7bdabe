/* See geohash.h. */
#include "replication/server/resp/collection_commands/geohash.h"

#include <math.h>
#include <stdint.h>

#define FINEST_LEVEL 26
#define MAX_LONGITUDE 180.0
#define MAX_LATITUDE 85.05112878    /* the edge of the Web Mercator projection */
#define EARTH_RADIUS 6372797.560856 /* in meters, as is the next */
#define HALF_EQUATOR 20037726.37
#define DEGREE (M_PI / 180)

/* ---- the grid -------------------------------------------------------------------------------------- */

/* A cell's place in the grid of some level. A point on the eastern or northern edge is just outside the grid. */
struct place {
  uint32_t column, row;
};

struct rectangle {
  double west, south, east, north;
};

/* An axis runs from -max to max. */
static uint32_t index_on_axis(double degrees, double max, int level) {
  return (uint32_t)ldexp((degrees + max) / (2 * max), level);
}

static double edge_on_axis(double index, double max, int level) {
  return ldexp(index, -level) * (2 * max) - max;
}

static double clamp(double degrees, double max) {
  return fmax(-max, fmin(degrees, max));
}

static struct place place_of(struct geo_point p, int level) {
  return (struct place){index_on_axis(p.longitude, MAX_LONGITUDE, level),
                        index_on_axis(clamp(p.latitude, MAX_LATITUDE), MAX_LATITUDE, level)};
}

static struct rectangle edges_of(struct place p, int level) {
  return (struct rectangle){edge_on_axis(p.column, MAX_LONGITUDE, level), edge_on_axis(p.row, MAX_LATITUDE, level),
                            edge_on_axis(p.column + 1.0, MAX_LONGITUDE, level),
                            edge_on_axis(p.row + 1.0, MAX_LATITUDE, level)};
}

/* Moves bit i to bit 2 * i. */
static uint64_t spread_bits(uint32_t bits) {
  uint64_t spread = 0;
  for (unsigned i = 0; i < 32; i++) spread |= (uint64_t)(bits >> i & 1) << 2 * i;
  return spread;
}

/* The inverse, which a search needs for each member. Each round joins pairs of neighboring groups of bits. */
static uint32_t even_bits(uint64_t bits) {
  for (unsigned width = 1; width < 32; width *= 2) {
    bits &= UINT64_MAX / ((1ull << width) + 1);
    bits |= bits >> width;
  }
  return (uint32_t)bits;
}

static uint64_t interleave(struct place p) {
  return spread_bits(p.column) << 1 | spread_bits(p.row);
}

/* ---- points ---------------------------------------------------------------------------------------- */

bool geo_is_valid(struct geo_point p) {
  return fabs(p.longitude) <= MAX_LONGITUDE && fabs(p.latitude) <= MAX_LATITUDE;
}

double geo_score(struct geo_point p) {
  return (double)interleave(place_of(p, FINEST_LEVEL));
}

struct geo_point geo_point_of(double score) {
  const uint64_t bits = fabs(score) < 0x1p63 ? (uint64_t)(int64_t)score : 0;
  const struct rectangle cell = edges_of((struct place){even_bits(bits >> 1), even_bits(bits)}, FINEST_LEVEL);
  return (struct geo_point){clamp((cell.west + cell.east) / 2, MAX_LONGITUDE),
                            clamp((cell.south + cell.north) / 2, MAX_LATITUDE)};
}

/* The standard grid reaches the poles. There are bits for only ten characters, and Redis adds a 0. */
void geo_hash_text(struct geo_point p, char out[GEOHASH_TEXT_BYTES]) {
  const uint64_t bits = interleave((struct place){index_on_axis(p.longitude, MAX_LONGITUDE, FINEST_LEVEL),
                                                  index_on_axis(p.latitude, 90, FINEST_LEVEL)});
  for (unsigned i = 0; i < GEOHASH_TEXT_BYTES - 1; i++)
    out[i] = "0123456789bcdefghjkmnpqrstuvwxyz"[bits >> (2 * FINEST_LEVEL - 5 * (i + 1)) & 31];
  out[GEOHASH_TEXT_BYTES - 1] = '0';
}

static double distance_along_meridian(struct geo_point a, struct geo_point b) {
  return EARTH_RADIUS * fabs(b.latitude * DEGREE - a.latitude * DEGREE);
}

/* The haversine formula. */
double geo_distance(struct geo_point a, struct geo_point b) {
  const double across = sin((b.longitude * DEGREE - a.longitude * DEGREE) / 2);
  if (fabs(across) <= 1e-15) return distance_along_meridian(a, b);
  const double along = sin((b.latitude * DEGREE - a.latitude * DEGREE) / 2);
  const double haversine = along * along + cos(a.latitude * DEGREE) * cos(b.latitude * DEGREE) * across * across;
  return 2 * EARTH_RADIUS * asin(sqrt(fmin(haversine, 1)));
}

/* ---- areas ----------------------------------------------------------------------------------------- */

/* The direction of the sum of the vertices' unit vectors. */
struct geo_point geo_centroid(const struct geo_point *vertices, size_t count) {
  double x = 0, y = 0, z = 0;
  for (const struct geo_point *v = vertices; v < vertices + count; v++) {
    x += cos(v->latitude * DEGREE) * cos(v->longitude * DEGREE);
    y += cos(v->latitude * DEGREE) * sin(v->longitude * DEGREE);
    z += sin(v->latitude * DEGREE);
  }
  return (struct geo_point){atan2(y, x) / DEGREE, atan2(z, sqrt(x * x + y * y)) / DEGREE};
}

/* A ray from an inner point to the east crosses an odd number of edges. */
static bool polygon_contains(const struct geo_area *area, struct geo_point p) {
  size_t crossings = 0;
  struct geo_point from = area->vertices[area->vertex_count - 1];
  for (size_t i = 0; i < area->vertex_count; from = area->vertices[i++]) {
    const struct geo_point to = area->vertices[i];
    if ((from.latitude > p.latitude) == (to.latitude > p.latitude)) continue;
    const double offset = (from.longitude - to.longitude) * (p.latitude - to.latitude) / (from.latitude - to.latitude);
    crossings += p.longitude < to.longitude + offset;
  }
  return crossings % 2;
}

static bool box_contains(const struct geo_area *area, struct geo_point p) {
  return distance_along_meridian(p, area->center) <= area->height * area->unit / 2 &&
         geo_distance(p, (struct geo_point){area->center.longitude, p.latitude}) <= area->width * area->unit / 2;
}

bool geo_contains(const struct geo_area *area, struct geo_point p, double *meters) {
  if (area->shape == GEO_POLYGON && !polygon_contains(area, p)) return false;
  if (area->shape == GEO_BOX && !box_contains(area, p)) return false;
  *meters = geo_distance(area->center, p);
  return area->shape != GEO_CIRCLE || *meters <= area->radius * area->unit;
}

/* ---- covering an area with cells ------------------------------------------------------------------- */

struct extent {
  struct rectangle bounds;
  double meters; /* from the center to the farthest corner */
};

static struct extent polygon_extent(const struct geo_area *area) {
  struct rectangle r = {INFINITY, INFINITY, -INFINITY, -INFINITY};
  for (const struct geo_point *v = area->vertices; v < area->vertices + area->vertex_count; v++)
    r = (struct rectangle){fmin(r.west, v->longitude), fmin(r.south, v->latitude), fmax(r.east, v->longitude),
                           fmax(r.north, v->latitude)};
  const struct geo_point corners[] = {{r.west, r.south}, {r.west, r.north}, {r.east, r.south}, {r.east, r.north}};
  double meters = 0;
  for (size_t i = 0; i < 4; i++) meters = fmax(meters, geo_distance(area->center, corners[i]));
  return (struct extent){r, meters};
}

static struct extent extent_of(const struct geo_area *area) {
  if (area->shape == GEO_POLYGON) return polygon_extent(area);
  const struct geo_point c = area->center;
  const bool is_circle = area->shape == GEO_CIRCLE;
  const double half_width = is_circle ? area->radius : area->width / 2;
  const double half_height = is_circle ? area->radius : area->height / 2;
  const double tall = area->unit * half_height / EARTH_RADIUS / DEGREE;
  /* The area spans the most longitude on the side that is nearer to a pole. */
  const double wide = area->unit * half_width / EARTH_RADIUS / cos((fabs(c.latitude) + tall) * DEGREE) / DEGREE;
  return (struct extent){{c.longitude - wide, c.latitude - tall, c.longitude + wide, c.latitude + tall},
                         area->unit * (is_circle ? area->radius : hypot(half_width, half_height))};
}

/* Rows wrap around like columns. */
static struct place neighbor(struct place p, int east, int north, int level) {
  const uint32_t mask = (1u << level) - 1;
  return (struct place){east ? (p.column + (uint32_t)east) & mask : p.column,
                        north ? (p.row + (uint32_t)north) & mask : p.row};
}

/* Chooses a grid in which the center's cell and its eight neighbors contain the area. */
static int choose_level(struct geo_point center, struct extent extent) {
  int level = -1 - (fabs(center.latitude) > 66) - (fabs(center.latitude) > 80); /* cells narrow towards the poles */
  for (double meters = extent.meters; meters < HALF_EQUATOR && level < FINEST_LEVEL; meters *= 2) level++;
  if (level <= 1) return 1;
  const struct place middle = place_of(center, level);
  const struct rectangle low = edges_of(neighbor(middle, -1, -1, level), level), r = extent.bounds,
                         high = edges_of(neighbor(middle, 1, 1, level), level);
  return level - (low.west > r.west || low.south > r.south || high.east < r.east || high.north < r.north);
}

size_t geo_cover(const struct geo_area *area, struct geo_cell cells[GEO_MAX_CELLS]) {
  static const struct {
    int east, north;
  } steps[GEO_MAX_CELLS] = {{0, 0}, {0, 1}, {0, -1}, {1, 0}, {-1, 0}, {1, 1}, {-1, 1}, {1, -1}, {-1, -1}};
  const struct extent extent = extent_of(area);
  const int level = choose_level(area->center, extent), unused_bits = 2 * (FINEST_LEVEL - level);
  const struct place middle = place_of(area->center, level);
  const struct rectangle inner = edges_of(middle, level), r = extent.bounds;
  size_t count = 0;
  for (size_t i = 0; i < GEO_MAX_CELLS; i++) {
    const int east = steps[i].east, north = steps[i].north;
    const bool is_beyond = (east < 0 && inner.west < r.west) || (east > 0 && inner.east > r.east) ||
                           (north < 0 && inner.south < r.south) || (north > 0 && inner.north > r.north);
    if (is_beyond && level > 1) continue;
    const uint64_t cell = interleave(neighbor(middle, east, north, level));
    cells[count] = (struct geo_cell){(double)(cell << unused_bits), (double)((cell + 1) << unused_bits)};
    size_t same = 0;
    while (cells[same].from != cells[count].from) same++;
    count += same == count;
  }
  return count;
}
