/* Terminal output: escaping, warnings and the progress line.
 *
 * Any client of the server can set labels, annotations and comments, and a terminal executes the
 * control sequences that it receives. Control characters are therefore escaped on a terminal. A
 * pipe or file receives the bytes unchanged. */
#include "cmd/tocsinctl/ctl.h"

#include "base/utf8.h"

#include <unistd.h>

#define ERASE_LINE "\r\033[K"

bool ctl_is_control(rune r)
{
    return r < ' ' || (r >= 0x7f && r < 0xa0);
}

void ctl_escape_controls(struct buf *out, struct str text)
{
    for (size_t size; text.n; text = str_from(text, size)) {
        rune r = utf8_decode(text, &size);
        if (ctl_is_control(r) && r != '\n' && r != '\t')
            buf_printf(out, "\\u%04x", (unsigned)r); /* This escape keeps JSON strings valid. */
        else
            utf8_append(out, r);
    }
}

bool ctl_write(FILE *to, struct str text)
{
    struct buf shown = { 0 };
    if (isatty(fileno(to))) {
        ctl_escape_controls(&shown, text);
        text = buf_view(&shown);
    }
    bool ok = text.n == 0 || (fwrite(text.p, 1, text.n, to) == text.n && fflush(to) == 0);
    buf_deinit(&shown);
    return ok;
}

void ctl_warn(struct ctl *ctl, struct str text)
{
    (void)ctl_write(stderr,
                    arena_printf(ctl->arena, "%s: warning: %.*s\n", ctl->name, STR_ARG(text)));
}

void ctl_progress(struct ctl *ctl, const char *what, double part)
{
    int percent = 0;
    if (part > 0)
        percent = part < 1 ? (int)(part * 100) : 100;
    if (ctl->flags.quiet || (what == ctl->progress.what && percent == ctl->progress.percent) ||
        !isatty(STDERR_FILENO))
        return;
    ctl->progress.what = what;
    ctl->progress.percent = percent;
    fprintf(stderr, ERASE_LINE "%s: %d%%", what, percent);
}

void ctl_progress_erase(struct ctl *ctl)
{
    if (ctl->progress.what)
        fputs(ERASE_LINE, stderr);
    ctl->progress.what = NULL;
}
