// The frame around all pages: the connection to the cluster, the address, the search and the dialog for actions.

import { render } from "preact";
import { useCallback, useEffect, useLayoutEffect, useMemo, useRef, useState } from "preact/hooks";
import "./style.css";
import { ActionDialog } from "./actions";
import { type Session, get, post } from "./api";
import { Backups } from "./backups";
import { Button } from "./button";
import { Events } from "./events";
import { HostPage } from "./host";
import { enterHistoryEntry } from "./kept";
import { Losses } from "./losses";
import { zoned } from "./format";
import { type Change, type Cluster, type Overview as Whole, apply, begin, find, stackNames } from "./model";
import { Overview } from "./overview";
import { type Action, Dot, type PageProps, listLink, logsLink } from "./parts";
import { Routes } from "./routes";
import { SearchPage } from "./search_page";
import { ServicePage } from "./service";
import { SignIn } from "./sign_in";
import { follow } from "./stream";
import { Name } from "./text";
import { Volumes } from "./volumes";

interface Place {
  page: string;
  name: string;
  query: string;
  service?: string;
  task?: string;
}

/** `#/services/web?q=…`. The part behind # stays in the browser. */
function place(): Place {
  enterHistoryEntry();
  const [path = "", query = ""] = location.hash.slice(1).split("?");
  const [, page = "", name = ""] = path.split("/");
  const { q = "", service, task } = Object.fromEntries(new URLSearchParams(query));
  return { page, name: decode(name), query: q, service, task };
}

function decode(name: string): string {
  try {
    return decodeURIComponent(name);
  } catch {
    return name; // typed by hand, with a bare %
  }
}

/** The pages that are one list each, with their titles. The search field filters them. */
const LISTS = new Map([
  ["routes", "Routes"],
  ["volumes", "Volumes"],
  ["events", "Events"],
]);

/** What the gateway put into the page for those who are signed in. */
const element = document.getElementById("first");
const first: { session: Session; state: Whole } | undefined = element ? JSON.parse(element.textContent) : undefined;
element?.remove();

function useCluster(signedIn: boolean, refused: (reason: string) => void): [Cluster | undefined, string] {
  const [cluster, setCluster] = useState(() => first && begin(first.state, Date.now()));
  const [trouble, setTrouble] = useState("");
  useEffect(() => {
    if (!signedIn) return;
    const stop = new AbortController();
    void follow(
      "/api/swarm-agent/v1/ui/stream",
      {
        event(name, data) {
          setTrouble("");
          if (name === "state") setCluster((old) => begin(data as Whole, Date.now(), old));
          else if (name === "change") setCluster((old) => old && apply(old, data as Change, Date.now()));
        },
        lost: setTrouble,
        refused,
      },
      stop.signal,
    );
    return () => stop.abort();
  }, [signedIn]);
  if (!cluster || !trouble) return [cluster, trouble];
  return [{ ...cluster, summary: { ...cluster.summary, state: "lost", text: `No connection to ${cluster.host}` } }, trouble];
}

/** Draws now and again even if nothing happens, for texts such as `5 min ago`. */
function useClock(): void {
  const [, draw] = useState(0);
  useEffect(() => {
    const timer = setInterval(() => draw((count) => count + 1), 10_000);
    return () => clearInterval(timer);
  }, []);
}

function App() {
  const [session, setSession] = useState(first?.session);
  const [refusal, setRefusal] = useState<string>(); // why the user must sign in
  const signedIn = refusal === undefined;
  const refused = useCallback((reason: string) => {
    setSession(undefined);
    setRefusal(reason);
  }, []);
  const [cluster, trouble] = useCluster(signedIn, refused);
  const [at, setAt] = useState(place);
  const [action, setAction] = useState<Action>();
  const search = useRef<HTMLInputElement>(null);
  const main = useRef<HTMLElement>(null);
  useClock();

  useEffect(() => {
    if (signedIn && !session) get<Session>("/session").then(setSession, () => undefined);
  }, [signedIn]);

  // A plain effect runs after the first frame, and would miss a link or a key before that.
  useLayoutEffect(() => {
    const moved = () => {
      const next = place();
      setAt((old) => {
        if (old.page !== next.page || old.name !== next.name) {
          scrollTo(0, 0);
          main.current?.focus({ preventScroll: true });
        }
        return next;
      });
    };
    // Typing anywhere searches.
    const typed = (event: KeyboardEvent) => {
      const target = event.target as HTMLElement;
      if (event.ctrlKey || event.metaKey || event.altKey || event.key.length !== 1 || event.key === " ") return;
      if (target.closest("input, textarea, select, dialog")) return;
      if (event.key === "/") event.preventDefault();
      // A pattern for the logs must not land in the main search, which is part of the address.
      (document.getElementById("pattern") ?? search.current)?.focus();
    };
    addEventListener("hashchange", moved);
    addEventListener("keydown", typed);
    return () => {
      removeEventListener("hashchange", moved);
      removeEventListener("keydown", typed);
    };
  }, []);

  const page = LISTS.has(at.page) ? at.page : "";
  const seek = (query: string) => {
    // The page that is searched stays one step of the browser's history.
    if (at.page === page) history.replaceState(history.state, "", listLink(page, query));
    else history.pushState(null, "", listLink(page, query));
    setAt(place());
  };

  const firstStack = useMemo(() => (cluster && stackNames(cluster)[0]) ?? "", [cluster?.services, cluster?.deployments]);
  const state = trouble ? "lost" : (cluster?.summary.state ?? "busy");
  const subject = at.name || LISTS.get(page);
  const summary = cluster?.summary.text ?? (trouble ? "No connection" : "Cluster");
  const title = !signedIn ? "Sign in" : subject && !trouble ? `${subject} · Cluster` : summary;
  useEffect(() => void (document.title = title), [title]);

  if (!signedIn) return <SignIn reason={refusal} done={() => setRefusal(undefined)} />;
  // A cluster without routes or volumes has no link to them.
  const lists = [...LISTS].filter(
    ([name]) => name === page || (name !== "routes" && name !== "volumes") || Object.keys(cluster?.[name] ?? {}).length,
  );
  const props = cluster && {
    cluster,
    now: Date.now() - cluster.skew,
    act: session?.role === "operate" ? setAction : undefined,
  };
  return (
    <>
      <a class="skip" href="#main" onClick={(event) => (event.preventDefault(), main.current?.focus())}>
        Skip to the content
      </a>
      <nav class="bar" aria-label="Main">
        <a href="#/" class="home" aria-current={at.page === "" ? "page" : undefined}>
          Cluster
          <Dot level={state} />
        </a>
        {lists.map(([name, text]) => (
          <a key={name} href={`#/${name}`} aria-current={page === name ? "page" : undefined}>
            {text}
          </a>
        ))}
        <a href={logsLink(firstStack)} aria-current={at.page === "logs" ? "page" : undefined}>
          Logs
        </a>
        <input
          ref={search}
          type="search"
          placeholder={page ? `Filter ${page}` : at.page === "logs" ? "Find a service or host" : "Search"}
          aria-label={page ? `Filter ${page}` : "Search services and hosts"}
          value={at.query}
          onInput={(event) => seek(event.currentTarget.value)}
          onKeyDown={(event) => {
            if (event.key === "Escape") (seek(""), event.currentTarget.blur());
            if (event.key === "Enter") document.querySelector<HTMLElement>("main .services .name a, main .listing a")?.focus();
          }}
        />
        {session && session.name && (
          <Button class="quiet session" title={`Signed in as ${session.name}`} onClick={() => void signOut()}>
            Sign out
          </Button>
        )}
      </nav>
      <div class="trouble" role="status">
        {trouble && cluster && `${trouble} This is the state of ${zoned(cluster.now).slice(11)}. Connecting again …`}
      </div>
      <main id="main" ref={main} tabIndex={-1} class={trouble ? "old" : ""}>
        {props ? <Page {...props} at={at} /> : <h1 class="state connecting">{trouble || "Connecting …"}</h1>}
      </main>
      {action && <ActionDialog asked={action} close={() => setAction(undefined)} />}
    </>
  );

  async function signOut() {
    await post("/sign-out").catch(() => undefined);
    refused("");
  }
}

function Page({ at, ...props }: PageProps & { at: Place }) {
  const { services, nodes } = props.cluster;
  if (at.page === "events") return <Events {...props} query={at.query} />;
  if (at.page === "logs") return <SearchPage key={at.task} {...props} scope={{ stack: at.name, service: at.service ?? "", task: at.task ?? "" }} />;
  if (at.page === "backups" && at.name) return <Backups key={at.name} {...props} stack={at.name} />;
  if (at.page === "losses") return <Losses cluster={props.cluster} />;
  if (at.page === "routes") return <Routes {...props} query={at.query} />;
  if (at.page === "volumes") return <Volumes {...props} query={at.query} />;
  if (at.page === "services") {
    const service = find(services, at.name);
    if (service) return <ServicePage key={service.id} {...props} service={service} />;
    const known = stackNames(props.cluster).findLast((name) => at.name.startsWith(`${name}_`));
    const stack = known ?? /^([^_]+)_/.exec(at.name)?.[1] ?? "";
    return <Missing what="service" name={at.name} logs={logsLink(stack, at.name)} />;
  }
  if (at.page === "hosts") {
    const host = find(nodes, at.name);
    return host ? <HostPage key={host.id} {...props} host={host} /> : <Missing what="host" name={at.name} />;
  }
  return <Overview {...props} query={at.query} />;
}

const Missing = ({ what, name, logs }: { what: string; name: string; logs?: string }) => (
  <>
    <h1>
      The {what} <Name of={name} /> does not exist
    </h1>
    <p>
      It may have been removed. <a href="#/events">Events</a> tell when. {logs && <a href={logs}>Search its logs</a>}
    </p>
  </>
);

render(<App />, document.body);
