/* The interface between the lookups in dns.c and the c-ares wrapper in dns_search.c. Everything
 * here runs on the dns thread. */
#ifndef TOCSIN_IO_NET_DNS_SEARCH_INT_H
#define TOCSIN_IO_NET_DNS_SEARCH_INT_H

#include "base/arena.h"
#include "io/net/dns.h"

/* As the type of a search, selects the addresses of a host instead of one kind of record. */
#define DNS_HOST_ADDRESSES 0

/* The search for one name through the search list. */
struct dns_search {
    /* Set by the caller. */
    struct loop *loop;
    struct arena arena; /* Receives the records. */
    struct str name;    /* NUL-terminated. */
    int type;           /* An enum dns_type or DNS_HOST_ADDRESSES. */

    /* Called before each query. Returning false ends the search without a call of done. */
    bool (*is_wanted)(struct dns_search *s);
    void (*done)(struct dns_search *s);

    /* The result. err is set unless the search succeeded. */
    struct dns_record *records;
    size_t count, capacity;
    struct err err;

    /* Private to dns_search.c. */
    struct loop_call step;
    int status;  /* The c-ares status of the last query. */
    int failure; /* The first status that was neither a result nor a denial. */
    size_t tried;
};

/* Runs a search. All searches of the process must use the same loop. */
void dns_search_start(struct dns_search *s);

#endif
