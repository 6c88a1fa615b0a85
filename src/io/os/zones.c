/* Implements the time zone cache as a map protected by a lock.
 * Failed lookups are not cached, so a template cannot fill the map with invalid names. */
#include "io/os/zones.h"

#include "base/arena.h"
#include "base/lock.h"
#include "base/map.h"
#include "io/os/fs_posix.h"

#include <stdlib.h>

static struct mutex zones_lock = MUTEX_INIT; /* Protects `zones`. Rank 9. */
static struct map zones;
static struct arena names; /* Holds the keys of the map. */

static struct zone *load_zone(struct str name)
{
    struct err err = { 0 };
    if (str_eq(name, STR("Local"))) {
        const char *tz = getenv("TZ");
        return zone_load_local(fs_posix(), tz != NULL, str_c(tz));
    }
    return zone_load(fs_posix(), name, /*local=*/NULL, &err);
}

struct zone *zones_get(struct str name)
{
    mutex_lock(&zones_lock);
    struct zone *zone = map_get(&zones, name);
    if (!zone && zones.count < ZONES_MAX) {
        zone = load_zone(name);
        if (zones.count == 0)
            arena_init(&names, ARENA_NO_LIMIT);
        if (zone)
            map_put(&zones, arena_str(&names, name), zone);
    }
    mutex_unlock(&zones_lock);
    return zone;
}

struct zone *zones_hook(void *arg, struct str name)
{
    (void)arg;
    return zones_get(name);
}

void zones_clear(void)
{
    mutex_lock(&zones_lock);
    struct zone *zone;
    for (size_t cursor = 0; (zone = map_next(&zones, &cursor)) != NULL;)
        zone_release(zone);
    map_deinit(&zones);
    arena_deinit(&names);
    mutex_unlock(&zones_lock);
}
