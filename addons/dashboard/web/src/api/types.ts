// The JSON of the dashboard's server. The Go types of the same names have the comments.

export interface User {
  name: string;
  cluster: string;
  namespace: string;
}

export type Ref = { kind: string; namespace?: string; name: string };

export interface Kind {
  id: string;
  group: string;
  resource: string;
  kind: string;
  shortNames?: string[];
  namespaced: boolean;
  scalable?: boolean;
}

export interface Rules {
  incomplete: boolean;
  resourceRules: { verbs: string[]; apiGroups?: string[]; resources?: string[]; resourceNames?: string[] }[] | null;
  nonResourceRules: { verbs: string[]; nonResourceURLs?: string[] }[] | null;
}

export interface AccessRules {
  kinds: Kind[];
  namespaces: string[];
  cluster: Rules;
  namespace: Rules;
}

export interface Column {
  name: string;
  time?: boolean;
  wide?: boolean;
  width: number;
}

export interface Row {
  namespace?: string;
  name: string;
  uid: string;
  cells: string[];
}

export interface RowWindow {
  columns: Column[];
  rows: Row[];
  offset: number;
  matches: number;
  total: number;
  loading?: boolean;
}

export interface Subject {
  group?: string;
  kind: string;
  namespace?: string;
  name: string;
}

export interface Cluster {
  metadata: { name: string; labels?: Record<string, string> };
  hub?: boolean;
  healthy: boolean;
  readable: boolean;
  kubernetes?: string;
  nodes: number;
  readyNodes: number;
}

export interface Finding {
  cluster?: string;
  code: string;
  severity: "error" | "warning";
  certain: boolean;
  cause: string;
  evidence?: string[];
  next?: string;
  change?: { summary: string; fields?: string[]; undo: string };
  object?: Subject;
  affected?: Subject[];
  affectedCount: number;
}

export interface Report {
  summary: string;
  findings: Finding[] | null;
  notChecked?: string[];
}

export interface Master {
  id: string;
  name: string;
  address: string;
  learner?: boolean;
  error?: string;
  report?: { leader: string; revision: number; notReady?: string; backsUp?: boolean; backup?: string };
}

export interface Amount {
  cpu: number;
  memory: number;
}

export interface Capacity {
  nodes: number;
  readyNodes: number;
  pods: number;
  readyPods: number;
  total: Amount;
  requested: Amount;
  used?: Amount;
}

export interface Alert {
  labels: Record<string, string>;
  annotations: Record<string, string> | null;
  state: "pending" | "firing";
  activeAt: string;
}

export interface Listing<T> {
  items: T[];
  more?: boolean;
}

export interface Target {
  labels: Record<string, string>;
  scrapeUrl: string;
  health: string;
  lastError: string;
}

export interface Release {
  namespace: string;
  name: string;
  revision: number;
  status: string;
  updated: string;
}

export type Creation = Ref & { error?: string };

export type ChangedObject = Subject & { resource: string }; // historyapi.Object

export type ChangedField = { path: string; old?: string; new?: string }; // historyapi.Field

export interface Change {
  object: ChangedObject;
  revision: number;
  time: string;
  verb: "created" | "updated" | "deleted";
  user: string;
  manager?: string;
  automatic?: boolean;
  fields?: ChangedField[];
  moreFields?: number;
  consequences?: Change[];
}

export interface Changes {
  items: Change[] | null;
  begins: string;
  missing?: string[];
  restricted?: boolean;
  more?: boolean;
  moreAutomatic?: boolean;
}

export interface UndoPlan {
  steps: { action: string; object: ChangedObject; fields?: ChangedField[]; notes?: string[] }[];
  notes?: string[];
  digest: string;
}

export interface UndoResult {
  remarks?: { object: ChangedObject; text: string }[];
  error?: string;
}

export type Entry = Ref & { changed: string; by?: string; created?: boolean };

export type Tone = "good" | "pending" | "bad";

export type MapNode = Ref & { status?: string; tone?: Tone; column: number };

export interface ObjectMap {
  nodes: MapNode[];
  edges: [number, number][];
  omitted: number;
  selector?: string;
}

export interface Revision {
  number: number;
  created: string;
  images: string[];
}

export interface EditorDocument {
  uid: string;
  yaml: string;
  status?: string;
}

export interface ChartData {
  start: number;
  step: number;
  points: number;
  series: { metric: Record<string, string>; values: [number, string][] | null }[];
  omitted: number;
}

export interface LogLine {
  time: string;
  node: string;
  namespace?: string;
  pod?: string;
  container?: string;
  text: string;
}

export interface LogEntry {
  line?: LogLine;
  missing?: { node: string; reason: string };
  caughtUp?: boolean;
}

/** An API object. A custom resource can have anything in its other fields: read them with fields.ts. */
export interface APIObject {
  metadata: {
    uid: string;
    creationTimestamp: string;
    labels?: Record<string, string>;
    annotations?: Record<string, string>;
  };
}
