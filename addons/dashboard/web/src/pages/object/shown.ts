import type { Loaded } from "../../api/poll";
import type { APIObject, Kind, ObjectMap, Ref } from "../../api/types";

/** What every part of an object's page gets. */
export interface Shown {
  target: Ref;
  kind: Kind;
  object: APIObject;
  map: Loaded<ObjectMap>;
}
