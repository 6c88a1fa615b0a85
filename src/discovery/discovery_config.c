/* The table of mechanisms. A row is found by its key when a file is read, and leads from its bind_type to the kind. Its number
 * is its place in discovery_configs.kinds: unique, else of no meaning. Rows stand as upstream prints them. */
#include "discovery/discovery_config.h"

#include "discovery/discovery_config_int.h"
#include "discovery/providers/registry.h"

#define ROW_(place, key_, kind_, go_type_, doc_, ...)                                              \
    { .kind = BIND_KIND_LIST,                                                                      \
      .key = (key_),                                                                               \
      .offset = offsetof(struct discovery_configs, kinds[place].v),                                \
      .count_offset = offsetof(struct discovery_configs, kinds[place].n),                          \
      .doc = (doc_),                                                                               \
      .type = &(kind_)->bind,                                                                      \
      .go_type = (go_type_),                                                                       \
      __VA_ARGS__ }
#define ROW(place, key_, kind_, go_type_, doc_)                                                    \
    ROW_(place, key_, kind_, go_type_, doc_, .inactive = NULL)
/* One that only its configuration is there of. */
#define ABSENT(place, key_, kind_, go_type_, doc_)                                                 \
    ROW_(place, key_, kind_, go_type_, doc_,                                                       \
         .inactive = "accepted, but this mechanism is not built: it finds no targets")

static const struct bind fields[] = {
    ROW(0, "aws_sd_configs", &aws_kind, "[]*aws.SDConfig", "Services of AWS, by role."),
    ROW(1, "azure_sd_configs", &azure_kind, "[]*azure.SDConfig", "Virtual machines of Azure."),
    ROW(2, "consul_sd_configs", &consul_kind, "[]*consul.SDConfig",
        "Services of a Consul catalog."),
    ROW(3, "digitalocean_sd_configs", &digitalocean_kind, "[]*digitalocean.SDConfig",
        "Droplets and databases of DigitalOcean."),
    ROW(4, "dns_sd_configs", &dns_kind, "[]*dns.SDConfig", "Answers to DNS questions."),
    ROW(5, "docker_sd_configs", &docker_kind, "[]*moby.DockerSDConfig",
        "Containers of a Docker engine."),
    ROW(6, "dockerswarm_sd_configs", &dockerswarm_kind, "[]*moby.DockerSwarmSDConfig",
        "Services, tasks and nodes of a Docker swarm."),
    ROW(7, "ec2_sd_configs", &ec2_kind, "[]*aws.EC2SDConfig", "Virtual machines of AWS EC2."),
    ROW(8, "ecs_sd_configs", &ecs_kind, "[]*aws.ECSSDConfig", "Tasks of AWS ECS."),
    ROW(9, "elasticache_sd_configs", &elasticache_kind, "[]*aws.ElasticacheSDConfig",
        "Caches of AWS ElastiCache."),
    ROW(10, "eureka_sd_configs", &eureka_kind, "[]*eureka.SDConfig",
        "Instances of a Eureka registry."),
    ROW(11, "file_sd_configs", &file_kind, "[]*file.SDConfig", "Lists of targets in files."),
    ROW(12, "gce_sd_configs", &gce_kind, "[]*gce.SDConfig",
        "Virtual machines of Google Compute Engine."),
    ROW(13, "hetzner_sd_configs", &hetzner_kind, "[]*hetzner.SDConfig", "Servers of Hetzner."),
    ROW(14, "http_sd_configs", &http_kind, "[]*http.SDConfig", "A list of targets at a URL."),
    ROW(15, "ionos_sd_configs", &ionos_kind, "[]*ionos.SDConfig", "Servers of IONOS."),
    ROW(16, "kubernetes_sd_configs", &kubernetes_kind, "[]*kubernetes.SDConfig",
        "What a Kubernetes API server knows."),
    ROW(17, "kuma_sd_configs", &kuma_kind, "[]*xds.KumaSDConfig", "Data planes of a Kuma mesh."),
    ROW(18, "lightsail_sd_configs", &lightsail_kind, "[]*aws.LightsailSDConfig",
        "Instances of AWS Lightsail."),
    ROW(19, "linode_sd_configs", &linode_kind, "[]*linode.SDConfig", "Instances of Linode."),
    ROW(20, "marathon_sd_configs", &marathon_kind, "[]*marathon.SDConfig", "Tasks of Marathon."),
    ROW(21, "msk_sd_configs", &msk_kind, "[]*aws.MSKSDConfig", "Brokers of AWS MSK."),
    ABSENT(22, "nerve_sd_configs", &nerve_kind, "[]*zookeeper.NerveSDConfig",
           "Nerve's entries in ZooKeeper."),
    ROW(23, "nomad_sd_configs", &nomad_kind, "[]*nomad.SDConfig", "Services of Nomad."),
    ROW(24, "oci_sd_configs", &oci_kind, "[]*oci.SDConfig", "Instances of Oracle Cloud."),
    ROW(25, "openstack_sd_configs", &openstack_kind, "[]*openstack.SDConfig",
        "Instances, hypervisors and load balancers of OpenStack."),
    ROW(26, "outscale_sd_configs", &outscale_kind, "[]*outscale.SDConfig",
        "Virtual machines of Outscale."),
    ROW(27, "ovhcloud_sd_configs", &ovhcloud_kind, "[]*ovhcloud.SDConfig", "Servers of OVHcloud."),
    ROW(28, "puppetdb_sd_configs", &puppetdb_kind, "[]*puppetdb.SDConfig",
        "Resources that PuppetDB finds."),
    ROW(29, "rds_sd_configs", &rds_kind, "[]*aws.RDSSDConfig", "Databases of AWS RDS."),
    ROW(30, "scaleway_sd_configs", &scaleway_kind, "[]*scaleway.SDConfig",
        "Instances and bare metal of Scaleway."),
    ABSENT(31, "serverset_sd_configs", &serverset_kind, "[]*zookeeper.ServersetSDConfig",
           "Serversets in ZooKeeper."),
    ROW(32, "stackit_sd_configs", &stackit_kind, "[]*stackit.SDConfig", "Servers of STACKIT."),
    BIND_LIST(struct discovery_configs, statics, "static_configs", "Targets that are named here.",
              &static_config_bind, .go_type = "[]*targetgroup.Group"),
    ROW(33, "triton_sd_configs", &triton_kind, "[]*triton.SDConfig",
        "Containers and compute nodes of Triton."),
    ROW(34, "uyuni_sd_configs", &uyuni_kind, "[]*uyuni.SDConfig", "Systems that Uyuni manages."),
    ROW(35, "vultr_sd_configs", &vultr_kind, "[]*vultr.SDConfig", "Instances of Vultr."),
};
const struct bind_type discovery_configs_bind =
    BIND_TYPE("discovery.Configs", struct discovery_configs, fields);

/* ---- Walking ---- */

bool discovery_configs_next(const struct discovery_configs *c, struct discovery_walk *w)
{
    for (; w->row < ARRAY_LEN(fields); w->row++, w->at = 0) {
        const struct bind *f = &fields[w->row];
        if (f->type == &static_config_bind)
            continue;
        const struct discovery_list *list = (const void *)((const char *)c + f->offset);
        if (w->at == list->n)
            continue;
        w->kind = (const void *)f->type; /* its first member */
        w->key = f->key;
        w->config = (void *)((char *)list->v + w->at++ * f->type->size);
        return true;
    }
    return false;
}

void discovery_list_kinds(void (*visit)(void *arg, struct str name, bool built), void *arg)
{
    for (size_t i = 0; i < ARRAY_LEN(fields); i++) {
        struct str key = str_c(fields[i].key);
        key.n -= str_ends(key, STR("_sd_configs")) ? strlen("_sd_configs") : strlen("_configs");
        visit(arg, key, fields[i].inactive == NULL);
    }
}

static bool refuse_null(const char *key, uint32_t line, struct err *err)
{
    return err_set_at(err, ERR_INVALID, line, 0, "empty or null section in %s", key);
}

bool discovery_configs_check(const struct discovery_configs *c, struct err *err)
{
    for (struct discovery_walk w = { 0 }; discovery_configs_next(c, &w);)
        if (w.config->null)
            return refuse_null(w.key, w.config->line, err);
    for (size_t i = 0; i < c->statics_count; i++)
        if (c->statics[i].null)
            return refuse_null("static_configs", c->statics[i].line, err);
    return true;
}

void discovery_configs_resolve(struct discovery_configs *c, struct str folder, struct arena *a)
{
    for (struct discovery_walk w = { 0 }; discovery_configs_next(c, &w);) {
        w.config->folder = folder;
        if (!w.kind->keeps_paths)
            http_client_config_resolve(&w.config->http, folder, a);
        if (w.kind->resolve)
            w.kind->resolve(w.config, folder, a);
    }
}

struct str_list discovery_configs_lists(const struct discovery_configs *c, struct arena *a)
{
    size_t n = 0;
    for (struct discovery_walk w = { 0 }; discovery_configs_next(c, &w);)
        n += w.kind->lists ? w.kind->lists(w.config).n : 0;
    struct str *v = arena_alloc_array(a, n, sizeof *v);
    n = 0;
    for (struct discovery_walk w = { 0 }; discovery_configs_next(c, &w);) {
        struct str_list l = w.kind->lists ? w.kind->lists(w.config) : (struct str_list){ 0 };
        for (size_t i = 0; i < l.n; i++)
            v[n++] = l.v[i];
    }
    return (struct str_list){ v, n };
}
