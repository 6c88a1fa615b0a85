/* Replaces libFuzzer in gcc builds: passes every file in the named directories to the fuzz target.
 * Arguments that start with a dash are options for libFuzzer and are ignored. */
#include <ftw.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int replay(const char *path, const struct stat *st, int kind)
{
    if (kind != FTW_F)
        return 0;
    size_t size = (size_t)st->st_size;
    uint8_t *data = malloc(size); /* The exact size lets ASan detect a read past the end. */
    FILE *file = fopen(path, "rb");
    if (!data || !file || fread(data, 1, size, file) != size)
        abort();
    fclose(file);
    fprintf(stderr, "Running %s\n", path);
    LLVMFuzzerTestOneInput(data, size);
    free(data);
    return 0;
}

int main(int argc, char **argv)
{
    for (int i = 1; i < argc; i++)
        if (argv[i][0] != '-' && ftw(argv[i], replay, 4) != 0)
            return 1;
    return 0;
}
