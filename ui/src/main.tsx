/* The entry point of the web UI: the header, navigation, keyboard shortcuts and table of pages.
 * Large pages are loaded on demand. */
import { type ComponentType, render } from "preact";
import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import { get, get1, isStarting, useLive } from "./api";
import { Banner, ClusterIndicator, useCluster } from "./health";
import { Empty, Loaded, Loading } from "./parts";
import { AlertPage } from "./pages/alert";
import { AlertsPage } from "./pages/alerts";
import { NewSilencePage, SilencePage, SilencesPage } from "./pages/silence";
import { StatusPage, StatusTabs, TsdbPage } from "./pages/status";
import { WhyPage } from "./pages/why";
import { MaySilence } from "./roles";
import { type Place, go, usePlace } from "./router";
import type { Session } from "./types";
import { switchZone, zone } from "./time";

interface Page {
  show: (p: { place: Place; session: Session }) => preact.ComponentChildren;
  half?: "alerts" | "metrics";
  title: string;
  under?: string;
  silences?: true; // the page needs the silence role
}

/* Shows a page that is a named export of a module that is loaded on demand. */
const onDemand =
  (load: () => Promise<ComponentType<{ place: Place; session: Session }>>): Page["show"] =>
  (p) => <Later load={async () => ({ default: await load() })} {...p} />;

const PAGES: Record<string, Page> = {
  alerts: { title: "Alerts", half: "alerts", show: (p) => <AlertsPage {...p} /> },
  alert: { title: "Alert", under: "Alerts", half: "alerts", show: (p) => <AlertPage {...p} /> },
  group: { title: "Alerts", half: "alerts", show: (p) => <AlertsPage {...p} /> },
  routes: {
    title: "Routes",
    half: "alerts",
    show: onDemand(async () => (await import("./pages/routes")).RoutesPage),
  },
  receivers: {
    title: "Test a receiver",
    under: "Routes",
    half: "alerts",
    show: onDemand(async () => (await import("./pages/receivers")).ReceiversPage),
  },
  silences: { title: "Silences", half: "alerts", show: (p) => <SilencesPage {...p} /> },
  silence: {
    title: "Silence",
    under: "Silences",
    half: "alerts",
    show: (p) => <SilencePage {...p} />,
  },
  "silence-edit": {
    title: "Edit silence",
    silences: true,
    under: "Silences",
    half: "alerts",
    show: (p) => <SilencePage {...p} edit />,
  },
  "silence-new": {
    title: "New silence",
    silences: true,
    under: "Silences",
    half: "alerts",
    show: (p) => <NewSilencePage {...p} />,
  },
  ack: {
    title: "Acknowledge",
    under: "Alerts",
    half: "alerts",
    show: (p) => <Later load={() => import("./pages/ack_link")} {...p} />,
  },
  why: { title: "Why", under: "Alerts", half: "alerts", show: (p) => <WhyPage {...p} /> },
  history: {
    title: "History",
    half: "alerts",
    show: (p) => <Later load={() => import("./pages/history")} {...p} />,
  },
  query: {
    title: "Query",
    half: "metrics",
    show: (p) => <Later load={() => import("./pages/query")} {...p} />,
  },
  backtest: {
    title: "Backtest",
    under: "Rules",
    half: "metrics",
    show: onDemand(async () => (await import("./pages/backtest")).BacktestPage),
  },
  rules: {
    title: "Rules",
    half: "metrics",
    show: (p) => <Later load={() => import("./pages/rules")} {...p} />,
  },
  targets: {
    title: "Targets",
    half: "metrics",
    show: onDemand(async () => (await import("./pages/targets")).TargetsPage),
  },
  discovery: {
    title: "Service discovery",
    under: "Targets",
    half: "metrics",
    show: onDemand(async () => (await import("./pages/targets")).DiscoveryPage),
  },
  alertmanagers: {
    title: "Alertmanagers",
    under: "Status",
    half: "metrics",
    show: onDemand(async () => (await import("./pages/targets")).AlertmanagersPage),
  },
  tsdb: { title: "TSDB", under: "Status", half: "metrics", show: () => <TsdbPage /> },
  queries: {
    title: "Queries",
    under: "Status",
    half: "metrics",
    show: (p) => <Later load={() => import("./pages/queries")} {...p} />,
  },
  status: { title: "Status", show: (p) => <StatusPage {...p} /> },
  config: {
    title: "Configuration",
    under: "Status",
    show: onDemand(async () => (await import("./pages/config")).ConfigPage),
  },
  flags: {
    title: "Flags",
    under: "Status",
    show: onDemand(async () => (await import("./pages/config")).FlagsPage),
  },
  help: { title: "Shortcuts", show: () => <HelpPage /> },
};
const SECTION = {
  alerts: "The Alertmanager component is disabled: the configuration has no route.",
  metrics:
    "The Prometheus component is disabled: the configuration has no scrape_configs, rule_files or storage.",
};
const MENU: [string, string, "alerts" | "metrics" | null, string][] = [
  ["#/alerts", "Alerts", "alerts", "a"],
  ["#/silences", "Silences", "alerts", "s"],
  ["#/history", "History", "alerts", "h"],
  ["#/routes", "Routes", "alerts", "o"],
  ["query", "Query", "metrics", "q"],
  ["targets", "Targets", "metrics", "t"],
  ["rules", "Rules", "metrics", "r"],
  ["status", "Status", null, "i"],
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
  ...MENU.map(([, title, , key]): [string, string] => [`g ${key}`, title]),
  ["Esc", "back"],
  ["?", "this list"],
];
function HelpPage() {
  const [off, set] = useState(localStorage.getItem("keys") === "off");
  const flip = () => {
    localStorage.setItem("keys", off ? "on" : "off");
    set(!off);
  };
  return (
    <section class="card">
      <h1>Shortcuts</h1>
      <table class="pairs">
        <tbody>
          {KEYS.map(([key, what]) => (
            <tr>
              <th scope="row">
                <kbd>{key}</kbd>
              </th>
              <td>{what}</td>
            </tr>
          ))}
        </tbody>
      </table>
      <p>
        <label>
          <input type="checkbox" checked={!off} onChange={flip} /> Enable keyboard shortcuts
        </label>
      </p>
    </section>
  );
}

function Later<P extends { place: Place }>({
  load,
  ...rest
}: { load: () => Promise<{ default: ComponentType<P> }> } & P) {
  const [Page, set] = useState<{ C: ComponentType<P> } | null>(null);
  useEffect(
    () =>
      void load().then(
        (m) => set({ C: m.default }),
        () => set({ C: () => <Empty>This page could not be loaded. Reload to try again.</Empty> }),
      ),
    [],
  );
  return Page ? <Page.C {...(rest as unknown as P)} /> : <Loading />;
}

function useKeys() {
  useEffect(() => {
    let gone = 0;
    const pressed = (e: KeyboardEvent) => {
      const typing = (e.target as Element).closest?.(
        "input, textarea, select, dialog, .editor, nav.open, .menu.open",
      );
      if (typing || e.ctrlKey || e.metaKey || e.altKey || localStorage.getItem("keys") === "off")
        return;
      if (e.key === "/") {
        e.preventDefault();
        document.querySelector<HTMLInputElement>("input[type=search]")?.focus();
      } else if (e.key === "g") gone = Date.now();
      else if (Date.now() - gone < 1500) {
        const to = MENU.find((m) => m[3] === e.key);
        gone = 0;
        if (to) go(to[0]);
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
      else if (e.key === "?") go("#/help");
    };
    addEventListener("keydown", pressed);
    return () => removeEventListener("keydown", pressed);
  }, []);
}

function Theme() {
  const [theme, set] = useState(localStorage.getItem("theme") ?? "");
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const next = theme === "" ? "dark" : theme === "dark" ? "light" : "";
  return (
    <button
      class="quiet"
      title={`Theme: ${theme || "system"}`}
      aria-label="Change theme"
      onClick={() => set(next)}
    >
      {theme === "dark" ? "☾" : theme === "light" ? "☀" : "◐"}
    </button>
  );
}

/* An error boundary. Without it, a page that failed to render would be blank, which could be
 * mistaken for "no alerts are firing". */
function Guard({ children }: { children: preact.ComponentChildren }) {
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
      (await get1<{ min: number; max: number; current: number }>("status/walreplay", signal)).data,
    "starting",
    1000,
  );
  useEffect(() => (data ? done : undefined), [!data]);
  if (!data) return <>{children}</>;
  const all = data.max - data.min + 1,
    read = Math.max(0, data.current - data.min);
  return (
    <section class="card starting" role="status">
      <h1>Starting</h1>
      <progress aria-label="WAL replay" max={all} value={read} />
      <p>
        Replaying WAL segment {read + 1} of {all}. The page will load automatically.
      </p>
    </section>
  );
}

/* The navigation menu. On a phone, only three links fit and the rest are under "More". */
function Menu({ session, current }: { session: Session | undefined; current: string }) {
  const [open, set] = useState(false);
  const links = MENU.filter((m) => !m[2] || !session || session[m[2]]).map(([href, title]) => (
    <a href={href} aria-current={title === current ? "page" : undefined} onClick={() => set(false)}>
      {title}
    </a>
  ));
  return (
    <nav
      aria-label="Pages"
      class={open ? "open" : undefined}
      onKeyDown={(e) => e.key === "Escape" && set(false)}
    >
      {links.slice(0, 3)}
      <button class="quiet" aria-expanded={open} onClick={() => set(!open)}>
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
        <Menu session={session} current={page.under ?? page.title} />
        <span class="user">
          <ClusterIndicator cluster={cluster} />
          {session?.user}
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

function App() {
  const place = usePlace();
  const live = useLive(
    (signal) => get<Session>("api/v2/tocsin/session", signal),
    "session",
    60_000,
  );
  useKeys();
  const session = live.data;
  const maySilence = !!session?.roles.includes("silence");
  const wanted =
    place.page === "rules" && session?.metrics === false && location.pathname.endsWith("/alerts")
      ? "alerts"
      : place.page;
  const name = Object.hasOwn(PAGES, wanted)
    ? wanted
    : session?.alerts === false
      ? "query"
      : "alerts";
  const page = PAGES[name];
  useEffect(() => {
    if (name !== "alerts") document.title = `${page.title} · tocsin`;
  }, [name]);
  const content = (
    <Loaded live={live}>
      {(s) =>
        page.half && !s[page.half] ? (
          <Empty>{SECTION[page.half]}</Empty>
        ) : page.silences && !maySilence ? (
          <Empty>Creating and editing silences requires the silence role.</Empty>
        ) : (
          <MaySilence.Provider value={maySilence}>
            <Guard key={name + place.arg}>{page.show({ place, session: s })}</Guard>
          </MaySilence.Provider>
        )
      }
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
        {session && (page.under ?? page.title) === "Status" && (
          <StatusTabs session={session} current={page.title} />
        )}
        {session ? content : <Starting done={live.again}>{content}</Starting>}
      </main>
    </>
  );
}

render(<App />, document.getElementById("app")!);
