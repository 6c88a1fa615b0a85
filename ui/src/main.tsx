/* The entry point of the web UI: the header, keyboard shortcuts and table of pages.
 * Large pages are loaded on demand. */
import { type ComponentType, render } from "preact";
import { useEffect, useErrorBoundary, useState } from "preact/hooks";
import { ActionResult } from "./action";
import { get, getV1, isStarting, useLive } from "./api";
import { LoadFailures } from "./failures";
import { Banner, ClusterIndicator, useCluster } from "./health";
import { Icon, type IconName } from "./icons";
import { Menu, SECTIONS, Tabs } from "./navigation";
import { Empty, LazyPage, Loaded } from "./parts";
import { AlertsPage } from "./pages/alerts";
import { RoleNotice, Scopes } from "./roles";
import { type Place, navigate, usePlace } from "./router";
import type { Session } from "./types";
import { shortZone, switchZone, zone } from "./time";
import { hasUnsaved, mayDiscard } from "./unsaved";

interface Page {
  render: (props: { place: Place; session: Session }) => preact.ComponentChildren;
  component?: "alerts" | "metrics" | "shadow"; // the component or mode that must be enabled
  title: string;
  needsSilenceRole?: true;
  hasSilenceActions?: true; // the page hides them from a user who lacks the role or the scope
}

/* Shows a page that is a named export of a module that is loaded on demand. */
const onDemand =
  (load: () => Promise<ComponentType<{ place: Place; session: Session }>>): Page["render"] =>
  (props) => <LazyPage load={async () => ({ default: await load() })} {...props} />;

const serverPage = (name: keyof typeof import("./pages/server_pages")) =>
  onDemand(async () => (await import("./pages/server_pages"))[name]);

const PAGES: Record<string, Page> = {
  alerts: {
    title: "Alerts",
    hasSilenceActions: true,
    component: "alerts",
    render: (props) => <AlertsPage {...props} />,
  },
  alert: {
    title: "Alert",
    hasSilenceActions: true,
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/alert")} {...props} />,
  },
  group: {
    title: "Alerts",
    hasSilenceActions: true,
    component: "alerts",
    render: (props) => <AlertsPage {...props} />,
  },
  routes: {
    title: "Routes",
    component: "alerts",
    render: serverPage("RoutesPage"),
  },
  oncall: { title: "On call", component: "alerts", render: serverPage("OnCallPage") },
  receivers: {
    title: "Test a receiver",
    component: "alerts",
    render: serverPage("ReceiversPage"),
  },
  silences: {
    title: "Silences",
    hasSilenceActions: true,
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).SilencesPage),
  },
  silence: {
    title: "Silence",
    hasSilenceActions: true,
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).SilencePage),
  },
  "silence-edit": {
    title: "Edit silence",
    needsSilenceRole: true,
    component: "alerts",
    render: onDemand(async () => {
      const { SilencePage } = await import("./pages/silence");
      return (props) => <SilencePage {...props} edit />;
    }),
  },
  "silence-new": {
    title: "New silence",
    needsSilenceRole: true,
    component: "alerts",
    render: onDemand(async () => (await import("./pages/silence")).NewSilencePage),
  },
  notification: {
    title: "Notification",
    component: "alerts",
    render: (props) => <LazyPage load={() => import("./pages/notification")} {...props} />,
  },
  why: {
    title: "Why",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/why")).WhyPage),
  },
  history: {
    title: "History",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/history_pages")).HistoryPage),
  },
  noise: {
    title: "Noise report",
    component: "alerts",
    render: onDemand(async () => (await import("./pages/history_pages")).NoisePage),
  },
  shadow: {
    title: "Shadow",
    component: "shadow",
    render: serverPage("ShadowPage"),
  },
  query: {
    title: "Query",
    component: "metrics",
    render: (props) => <LazyPage load={() => import("./pages/query")} {...props} />,
  },
  backtest: {
    title: "Backtest",
    component: "metrics",
    render: serverPage("BacktestPage"),
  },
  rules: {
    title: "Rules",
    component: "metrics",
    render: serverPage("RulesPage"),
  },
  targets: {
    title: "Targets",
    component: "metrics",
    render: serverPage("TargetsPage"),
  },
  discovery: {
    title: "Service discovery",
    component: "metrics",
    render: serverPage("DiscoveryPage"),
  },
  alertmanagers: {
    title: "Alertmanagers",
    component: "metrics",
    render: serverPage("AlertmanagersPage"),
  },
  tsdb: {
    title: "TSDB",
    component: "metrics",
    render: serverPage("TsdbPage"),
  },
  queries: {
    title: "Query load",
    component: "metrics",
    render: serverPage("QueriesPage"),
  },
  status: {
    title: "Status",
    render: serverPage("StatusPage"),
  },
  config: {
    title: "Configuration",
    render: serverPage("ConfigPage"),
  },
  flags: {
    title: "Flags",
    render: serverPage("FlagsPage"),
  },
  help: { title: "Help", render: serverPage("HelpPage") },
};
const DISABLED_MESSAGES = {
  shadow: "This server is not a shadow: it was started without --shadow.peer.",
  alerts: "The Alertmanager component is disabled: the configuration has no route.",
  metrics:
    "The Prometheus component is disabled: the configuration has no scrape_configs, rule_files or storage.",
};

/* The time within which the second key of a shortcut such as "g a" must follow. */
const KEY_SEQUENCE_MS = 1500;

function useKeyboardShortcuts() {
  useEffect(() => {
    let prefixPressedAt = 0;
    const onKeyDown = (e: KeyboardEvent) => {
      const typing = (e.target as Element).closest?.(
        "input, textarea, select, dialog, .editor, .menu.open",
      );
      if (typing || e.ctrlKey || e.metaKey || e.altKey || localStorage.getItem("keys") === "off")
        return;
      if (e.key === "/") {
        e.preventDefault();
        document.querySelector<HTMLInputElement>("input[type=search]")?.focus();
      } else if (e.key === "g") prefixPressedAt = Date.now();
      else if (Date.now() - prefixPressedAt < KEY_SEQUENCE_MS) {
        const target = SECTIONS.flatMap((section) => section.tabs).find((tab) => tab.key === e.key);
        prefixPressedAt = 0;
        if (target && mayDiscard()) navigate(target.href);
      } else if (e.key === "j" || e.key === "k") {
        const all = [...document.querySelectorAll<HTMLElement>(".row .name, summary.incident-row")];
        const at = all.indexOf(document.activeElement as HTMLElement);
        all[Math.max(0, Math.min(all.length - 1, at + (e.key === "j" ? 1 : -1)))]?.focus();
      } else if (/^[aswx]$/.test(e.key)) {
        document.activeElement
          ?.closest(".row")
          ?.querySelector<HTMLElement>(`[data-key=${e.key}]`)
          ?.click();
      } else if (e.key === "u") switchZone();
      else if (e.key === "Escape" && !hasUnsaved()) history.back();
      else if (e.key === "?" && mayDiscard()) navigate("#/help");
    };
    addEventListener("keydown", onKeyDown);
    return () => removeEventListener("keydown", onKeyDown);
  }, []);
}

/* The empty name follows the setting of the system. */
const THEMES: Record<string, { icon: IconName; next: string } | undefined> = {
  "": { icon: "system", next: "dark" },
  dark: { icon: "dark", next: "light" },
  light: { icon: "light", next: "" },
};

function Theme() {
  const [theme, setTheme] = useState(localStorage.getItem("theme") ?? "");
  useEffect(() => {
    document.documentElement.dataset.theme = theme;
    localStorage.setItem("theme", theme);
  }, [theme]);
  const { icon, next } = THEMES[theme] ?? THEMES[""]!;
  return (
    <button
      class="quiet"
      title={`Theme: ${theme || "system"}`}
      aria-label="Change theme"
      onClick={() => setTheme(next)}
    >
      <Icon name={icon} />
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

/* The header and the banner below it. They poll the cluster status without redrawing the page. */
function Header({ session, page }: { session: Session | undefined; page: string }) {
  const cluster = useCluster(session);
  return (
    <>
      <header>
        <a class="brand" href={session?.alerts === false ? "query" : "#/alerts"}>
          <img src="assets/icon.svg" alt="" width={24} height={24} />
          tocsin
        </a>
        <Menu session={session} page={page} />
        <span class="user">
          <ClusterIndicator cluster={cluster} />
          {session?.user && <span class="cut">{session.user}</span>}
          <button class="quiet dim zone" title="UTC or local time" onClick={switchZone}>
            <span>{zone()}</span>
            <span>{shortZone()}</span>
          </button>
          <Theme />
          <a
            class="button quiet"
            href="#/help"
            title="Help and manual"
            aria-label="Help and manual"
          >
            <Icon name="help" />
          </a>
        </span>
        <h1 class="page-title">{PAGES[page].title}</h1>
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
            {page.hasSilenceActions && <RoleNotice session={loadedSession} />}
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
      <Header session={session} page={name} />
      <main id="main" tabIndex={-1}>
        {session && <Tabs session={session} page={name} />}
        {session ? content : <Starting done={live.reload}>{content}</Starting>}
      </main>
      <ActionResult page={name + place.id} />
      <LoadFailures key={name + place.id} />
    </>
  );
}

render(<App />, document.getElementById("app")!);
