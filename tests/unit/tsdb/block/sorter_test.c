/* Tests the external sort of postings that do not fit into memory. */
#include "tsdb/block/index/sorter_int.h"

#include "base/bytes.h"
#include "lib/memfs.h"

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

/* Reference i is in list i % keys. With few keys a run reaches its entry limit, and with many its
 * list limit. */
static void postings_are_complete_after_spilling_to_disk(void **state)
{
    enum { REFS = 300000 };
    (void)state;
    for (uint32_t keys = 3; keys <= REFS; keys *= 10) {
        struct memfs *disk = memfs_new();
        struct file_out spill;
        struct err err;
        uint64_t key, wanted = 0;
        uint32_t count;
        assert_true(file_out_open(&spill, memfs_fs(disk), STR("spill"), &err));
        struct postings_sorter *s = sorter_new(&spill);
        for (uint32_t i = 0; i < REFS; i++)
            sorter_add(s, i % keys, i);
        for (sorter_sort(s); sorter_next(s, &key, &count); wanted++) {
            uint64_t ref = key;
            assert_int_equal(key, wanted);
            assert_int_equal(count, REFS / keys);
            for (struct str refs; (refs = sorter_refs(s)).n;)
                for (size_t at = 0; at < refs.n; at += 4, ref += keys)
                    assert_int_equal(get_be32(refs.p + at), ref);
            assert_int_equal(ref, key + REFS);
        }
        assert_int_equal(wanted, keys);
        sorter_free(s);
        file_out_abandon(&spill);
        memfs_free(disk);
    }
}

/* The disk starts to fail before the sort (sound = 0) or after it. In both cases, no references are
 * returned, and the spill file holds the error. */
static void read_error_of_spilled_postings_ends_sorted_output(void **state)
{
    (void)state;
    for (uint32_t sound = 0; sound < 2; sound++) {
        struct memfs *disk = memfs_new();
        struct file_out spill;
        struct err err;
        uint64_t key;
        uint32_t count;
        size_t bytes = 0;
        assert_true(file_out_open(&spill, memfs_fs(disk), STR("spill"), &err));
        struct postings_sorter *s = sorter_new(&spill);
        for (uint32_t i = 0; i < 4000; i++)
            sorter_add(s, i % 2, i);
        memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = sound ? 0 : UINT64_MAX });
        sorter_sort(s);
        memfs_set_faults(disk, &(struct memfs_faults){ .stop_after_ops = UINT64_MAX });
        while (sorter_next(s, &key, &count))
            for (struct str refs; (refs = sorter_refs(s)).n;)
                bytes += refs.n;
        assert_true(bytes == 0 && spill.err.code == ERR_IO);
        sorter_free(s);
        file_out_abandon(&spill);
        memfs_free(disk);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(postings_are_complete_after_spilling_to_disk),
        cmocka_unit_test(read_error_of_spilled_postings_ends_sorted_output),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
