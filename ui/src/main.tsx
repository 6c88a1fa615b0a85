/* The entry point of the web UI: the header, navigation, keyboard shortcuts and table of pages.
 * Large pages are loaded on demand. */
import { type ComponentType, render } from "preact";
import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import { get, getV1, isStarting, useLive } from "./api";
import { Banner, ClusterIndicator, useCluster } from "./health";
import { Empty, LazyPage, Loaded } from "./parts";
import { AlertsPage } from "./pages/alerts";
import { WhyPage } from "./pages/why";
import { Scopes } from "./roles";
import { type Place, navigate, usePlace } from "./router";
import type { Session } from "./types";
import { switchZone, zone } from "./time";

interface Page {
  render: (props: { place: Place; session: Session }) => preact.ComponentChildren;
  component?: "alerts" | "metrics" | "shadow"; // the component or mode that must be enabled
  title: string;
  section?: string; // the menu item to highlight, if it differs from the title
  needsSilenceRole?: true;
}

/* Shows a page that is a named export of a module that is loaded on demand. */
const onDemand =
  (load: () => Promise<ComponentType<{ place: Place; session: Session }>>): Page["render"] =>
  (props) => <LazyPage load={async () => ({ default: await load() })} {...props} />;

const PAGES: Record<string, Page> = {
  alerts: { title: "Alerts", component: "alerts", render: (props) => <AlertsPage {...props} /> },
  alert: {
    title: "Alert",
    section: "Alerts",
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/alert")} {...props} />,
  },
  group: { title: "Alerts", component: "alerts", render: (props) => <AlertsPage {...props} /> },
  routes: {
    title: "Routes",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/routes")).RoutesPage),
  },
  receivers: {
    title: "Test a receiver",
    section: "Routes",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/receivers")).ReceiversPage),
  },
  silences: {
    title: "Silences",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).SilencesPage),
  },
  silence: {
    title: "Silence",
    section: "Silences",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).SilencePage),
  },
  "silence-edit": {
    title: "Edit silence",
    needsSilenceRole: true,
    section: "Silences",
    component: "alerts",
    render: onDemand(async () => {
      const { SilencePage } = await import("./pages/silence");
      return (props) => <SilencePage {...props} edit />;
    }),
  },
  "silence-new": {
    title: "New silence",
    needsSilenceRole: true,
    section: "Silences",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).NewSilencePage),
  },
  notification: {
    title: "Notification",
    section: "Alerts",
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/notification")} {...props} />,
  },
  why: {
    title: "Why",
    section: "Alerts",
    component: "alerts",
    render: (props) => <WhyPage {...props} />,
  },
  history: {
    title: "History",
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/history")} {...props} />,
  },
  noise: {
    title: "Noise report",
    section: "History",
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/noise")} {...props} />,
  },
  shadow: {
    title: "Shadow",
    component: "shadow",
    render: (props) => <LazyPage load={() => import("./pages/shadow")} {...props} />,
  },
  query: {
    title: "Query",
    component: "metrics",
    render: (props) => <LazyPage load={() => import("./pages/query")} {...props} />,
  },
  backtest: {
    title: "Backtest",
    section: "Rules",
    component: "metrics",
    render: onDemand(async () => (await import("./pages/backtest")).BacktestPage),
  },
  rules: {
    title: "Rules",
    component: "metrics",
    render: (props) => <LazyPage load={() => import("./pages/rules")} {...props} />,
  },
  targets: {
    title: "Targets",
    component: "metrics",
    render: onDemand(async () => (await import("./pages/targets")).TargetsPage),
  },
  discovery: {
    title: "Service discovery",
    section: "Targets",
    component: "metrics",
    render: onDemand(async () => (await import("./pages/targets")).DiscoveryPage),
  },
  alertmanagers: {
    title: "Alertmanagers",
    section: "Status",
    component: "metrics",
    render: onDemand(async () => (await import("./pages/targets")).AlertmanagersPage),
  },
  tsdb: {
    title: "TSDB",
    section: "Status",
    component: "metrics",
    render: onDemand(async () => (await import("./pages/tsdb")).TsdbPage),
  },
  queries: {
    title: "Queries",
    section: "Status",
    component: "metrics",
    render: (props) => <LazyPage load={() => import("./pages/queries")} {...props} />,
  },
  status: {
    title: "Status",
    render: onDemand(async () => (await import("./pages/status")).StatusPage),
  },
  config: {
    title: "Configuration",
    section: "Status",
    render: onDemand(async () => (await import("./pages/config")).ConfigPage),
  },
  flags: {
    title: "Flags",
    section: "Status",
    render: onDemand(async () => (await import("./pages/config")).FlagsPage),
  },
  help: { title: "Shortcuts", render: () => <HelpPage /> },
};
const DISABLED_MESSAGES = {
  shadow: "This server is not a shadow: it was started without --shadow.peer.",
  alerts: "The Alertmanager component is disabled: the configuration has no route.",
  metrics:
    "The Prometheus component is disabled: the configuration has no scrape_configs, rule_files or storage.",
};
const MENU: { href: string; title: string; component?: Page["component"]; key: string }[] = [
  { href: "#/alerts", title: "Alerts", component: "alerts", key: "a" },
  { href: "#/silences", title: "Silences", component: "alerts", key: "s" },
  { href: "#/history", title: "History", component: "alerts", key: "h" },
  { href: "#/routes", title: "Routes", component: "alerts", key: "o" },
  { href: "query", title: "Query", component: "metrics", key: "q" },
  { href: "targets", title: "Targets", component: "metrics", key: "t" },
  { href: "rules", title: "Rules", component: "metrics", key: "r" },
  { href: "status", title: "Status", key: "i" },
];

const KEYS: [string, string][] = [
  ["/", "focus the filter"],
  ["j k", "next and previous row"],
  ["Enter", "open the row"],
  ["a", "acknowledge"],
  ["s", "silence"],
  ["w", "why"],
  ["x", "select a silence"],
  ["u", "UTC or local time"],
  ...MENU.map(({ title, key }): [string, string] => [`g ${key}`, title]),
  ["Esc", "back"],
  ["?", "this list"],
];
function HelpPage() {
  const [off, setOff] = useState(localStorage.getItem("keys") === "off");
  const toggle = () => {
    localStorage.setItem("keys", off ? "on" : "off");
    setOff(!off);
  };
  return (
    <section class="card">
      <h1>Shortcuts</h1>
      <table class="pairs">
        <tbody>
          {KEYS.map(([key, description]) => (
            <tr>
              <th scope="row">
                <kbd>{key}</kbd>
              </th>
              <td>{description}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <p>
        <label>
          <input type="checkbox" checked={!off} onChange={toggle} /> Enable keyboard shortcuts
        </label>
      </p>
    </section>
  );
}

function StatusTabs({ session, current }: { session: Session; current: string }) {
  const tabs = {
    Status: "status",
    Configuration: "config",
    Flags: "flags",
    ...(session.metrics && { TSDB: "tsdb-status", Alertmanagers: "alertmanager-discovery" }),
    ...(session.metrics && { Queries: "#/queries" }),
    "Server metrics": "metrics",
  };
  return (
    <div class="tabs">
      {Object.entries(tabs).map(([title, href]) => (
        <a href={href} aria-current={title === current ? "page" : undefined}>
          {title}
        </a>
      ))}
    </div>
  );
}

/* The time within which the second key of a shortcut such as "g a" must follow. */
const KEY_SEQUENCE_MS = 1500;

function useKeyboardShortcuts() {
  useEffect(() => {
    let prefixPressedAt = 0;
    const onKeyDown = (e: KeyboardEvent) => {
      const typing = (e.target as Element).closest?.(
        "input, textarea, select, dialog, .editor, nav.open, .menu.open",
      );
      if (typing || e.ctrlKey || e.metaKey || e.altKey || localStorage.getItem("keys") === "off")
        return;
      if (e.key === "/") {
        e.preventDefault();
        document.querySelector<HTMLInputElement>("input[type=search]")?.focus();
      } else if (e.key === "g") prefixPressedAt = Date.now();
      else if (Date.now() - prefixPressedAt < KEY_SEQUENCE_MS) {
        const target = MENU.find((item) => item.key === e.key);
        prefixPressedAt = 0;
        if (target) navigate(target.href);
      } else if (e.key === "j" || e.key === "k") {
        const all = [...document.querySelectorAll<HTMLElement>(".row .name")];
        const at = all.indexOf(document.activeElement as HTMLElement);
        all[Math.max(0, Math.min(all.length - 1, at + (e.key === "j" ? 1 : -1)))]?.focus();
      } else if (/^[aswx]$/.test(e.key)) {
        document.activeElement
          ?.closest(".row")
          ?.querySelector<HTMLElement>(`[data-key=${e.key}]`)
          ?.click();
      } else if (e.key === "u") switchZone();
      else if (e.key === "Escape") history.back();
      else if (e.key === "?") navigate("#/help");
    };
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
}

/* The empty name follows the setting of the system. */
const THEMES: Record<string, { icon: string; next: string } | undefined> = {
  "": { icon: "◐", next: "dark" },
  dark: { icon: "☾", next: "light" },
  light: { icon: "☀", next: "" },
};

function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "");
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const { icon, next } = THEMES[theme] ?? { icon: "◐", next: "" };
  return (
    <button
      class="quiet"
      title={`Theme: ${theme || "system"}`}
      aria-label="Change theme"
      onClick={() => setTheme(next)}
    >
      {icon}
    </button>
  );
}

/* An error boundary. Without it, a page that failed to render would be blank, which could be
 * mistaken for "no alerts are firing". */
function ErrorBoundary({ children }: { children: preact.ComponentChildren }) {
  const [error, retry] = useErrorBoundary((e) => console.error(e));
  return error ? (
    <p class="trouble" role="alert">
      This page failed: {String(error)} <button onClick={retry}>Retry</button>
    </p>
  ) : (
    <>{children}</>
  );
}

/* Shows the progress of WAL replay. The session request blocks until storage is open, which may
 * take minutes. */
function Starting({ done, children }: { done: () => void; children: preact.ComponentChildren }) {
  const { data } = useLive(
    async (signal) =>
      (await isStarting(signal)) &&
      (await getV1<{ min: number; max: number; current: number }>("status/walreplay", signal)).data,
    "starting",
    1000,
  );
  useEffect(() => (data ? done : undefined), [!data]);
  if (!data) return <>{children}</>;
  const all = data.max - data.min + 1,
    replayed = Math.max(0, data.current - data.min);
  return (
    <section class="card starting" role="status">
      <h1>Starting</h1>
      <progress aria-label="WAL replay" max={all} value={replayed} />
      <p>
        Replaying WAL segment {replayed + 1} of {all}. The page will load automatically.
      </p>
    </section>
  );
}

/* The navigation menu. On a phone, only three links fit and the rest are under "More". */
function Menu({ session, current }: { session: Session | undefined; current: string }) {
  const [open, setOpen] = useState(false);
  const links = MENU.filter(({ component }) => !component || !session || session[component]).map(
    ({ href, title }) => (
      <a
        href={href}
        aria-current={title === current ? "page" : undefined}
        onClick={() => setOpen(false)}
      >
        {title}
      </a>
    ),
  );
  return (
    <nav
      aria-label="Pages"
      class={open ? "open" : undefined}
      onKeyDown={(e) => e.key === "Escape" && setOpen(false)}
    >
      {links.slice(0, 3)}
      <button class="quiet" aria-expanded={open} onClick={() => setOpen(!open)}>
        More
      </button>
      <div>{links.slice(3)}</div>
    </nav>
  );
}

/* The header and the banner below it. They poll the cluster status without redrawing the page. */
function Header({ session, page }: { session: Session | undefined; page: Page }) {
  const cluster = useCluster(session);
  return (
    <>
      <header>
        <a class="brand" href={session?.alerts === false ? "query" : "#/alerts"}>
          tocsin
        </a>
        <Menu session={session} current={page.section ?? page.title} />
        <span class="user">
          <ClusterIndicator cluster={cluster} />
          {session?.user && <span class="cut">{session.user}</span>}
          <button class="quiet dim zone" title="UTC or local time" onClick={switchZone}>
            {zone()}
          </button>
          <Theme />
        </span>
        <h1 class="page-title">{page.title}</h1>
      </header>
      {session && <Banner session={session} cluster={cluster.data} />}
    </>
  );
}

function pageNameOf(place: Place, session: Session | undefined): string {
  // /alerts is the Rules page in Prometheus. Without that component, it shows the alert list.
  if (place.page === "rules" && session?.metrics === false && location.pathname.endsWith("/alerts"))
    return "alerts";
  if (Object.hasOwn(PAGES, place.page)) return place.page;
  return session?.alerts === false ? "query" : "alerts";
}

function App() {
  const place = usePlace();
  const live = useLive(
    (signal) => get<Session>("api/v2/tocsin/session", signal),
    "session",
    60_000,
  );
  useKeyboardShortcuts();
  const session = live.data;
  const maySilence = !!session?.roles.includes("silence") && !session.shadow;
  const name = pageNameOf(place, session);
  const page = PAGES[name];
  useEffect(() => {
    if (name !== "alerts") document.title = `${page.title} · tocsin`;
  }, [name]);
  const content = (
    <Loaded live={live}>
      {(loadedSession) => {
        if (page.component && !loadedSession[page.component])
          return <Empty>{DISABLED_MESSAGES[page.component]}</Empty>;
        if (page.needsSilenceRole && loadedSession.shadow)
          return <Empty>A shadow only follows silences. Change them in production.</Empty>;
        if (page.needsSilenceRole && !maySilence)
          return <Empty>Creating and editing silences requires the silence role.</Empty>;
        return (
          <Scopes.Provider value={maySilence ? (loadedSession.scopes ?? [{}]) : []}>
            <ErrorBoundary key={name + place.id}>
              {page.render({ place, session: loadedSession })}
            </ErrorBoundary>
          </Scopes.Provider>
        );
      }}
    </Loaded>
  );
  return (
    <>
      <a
        class="skip"
        href="#main"
        onClick={(e) => {
          e.preventDefault();
          document.getElementById("main")?.focus();
        }}
      >
        Skip to content
      </a>
      <Header session={session} page={page} />
      <main id="main" tabIndex={-1}>
        {session && (page.section ?? page.title) === "Status" && (
          <StatusTabs session={session} current={page.title} />
        )}
        {session ? content : <Starting done={live.reload}>{content}</Starting>}
      </main>
    </>
  );
}

render(<App />, document.getElementById("app")!);
