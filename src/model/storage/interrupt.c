/* Keeps the interrupt handler of each thread. */
#include "model/storage/interrupt.h"

static _Thread_local storage_interrupt_handler *thread_handler;
static _Thread_local void *thread_handler_arg;

void storage_set_interrupt_handler(storage_interrupt_handler *handler, void *arg)
{
    thread_handler = handler;
    thread_handler_arg = arg;
}

bool storage_may_continue(struct err *err)
{
    return !thread_handler || thread_handler(thread_handler_arg, err);
}
