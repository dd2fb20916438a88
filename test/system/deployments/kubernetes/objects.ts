// The fields of Kubernetes' objects that the tests and the stand-ins read.

export type Texts = Readonly<Record<string, string>>;

export interface ApiObject {
  readonly metadata: {
    readonly name: string;
    readonly namespace: string;
    readonly uid: string;
    readonly labels?: Texts;
    readonly annotations?: Texts;
    readonly ownerReferences?: { readonly uid: string }[];
    readonly deletionTimestamp?: string;
    readonly deletionGracePeriodSeconds?: number;
  };
  /** The content of a Secret or a ConfigMap. */
  readonly data?: Texts;
}

export interface Probe {
  readonly httpGet: { readonly path: string; readonly port: string };
  readonly periodSeconds: number;
  readonly timeoutSeconds: number;
  readonly failureThreshold: number;
}

export interface Variable {
  readonly name: string;
  readonly value?: string;
  readonly valueFrom?: {
    readonly fieldRef?: { readonly fieldPath: string };
    readonly secretKeyRef?: { readonly name: string; readonly key: string };
  };
}

interface Container {
  readonly image: string;
  readonly command?: string[];
  readonly lifecycle?: { readonly preStop: { readonly sleep: { readonly seconds: number } } };
  readonly env: Variable[];
  readonly ports: { readonly name: string; readonly containerPort: number }[];
  readonly livenessProbe: Probe;
  readonly readinessProbe: Probe;
  readonly volumeMounts: {
    readonly name: string;
    readonly mountPath: string;
    readonly readOnly?: boolean;
  }[];
}

/** Without any of the optional fields, it is an `emptyDir`. */
export interface Volume {
  readonly name: string;
  readonly secret?: {
    readonly secretName: string;
    readonly defaultMode: number;
    readonly items?: { readonly key: string }[];
  };
  readonly configMap?: { readonly name: string };
  /** The token of the service account, and the authority of the API server. */
  readonly projected?: object;
  readonly persistentVolumeClaim?: { readonly claimName: string };
}

export interface Pod extends ApiObject {
  readonly spec: {
    readonly nodeName: string;
    readonly serviceAccountName: string;
    readonly terminationGracePeriodSeconds: number;
    readonly shareProcessNamespace?: boolean;
    readonly hostAliases?: { readonly ip: string; readonly hostnames: string[] }[];
    readonly containers: [Container];
    readonly volumes: Volume[];
    readonly securityContext: {
      readonly runAsUser: number;
      readonly runAsGroup: number;
      readonly fsGroup: number;
    };
  };
}

export interface Service extends ApiObject {
  readonly spec: {
    readonly clusterIP: string;
    readonly ports: { readonly port: number; readonly targetPort: number }[];
  };
}

export interface EndpointSlice extends ApiObject {
  readonly endpoints?: {
    readonly addresses: string[];
    readonly hostname?: string;
    readonly conditions: { readonly ready: boolean };
  }[];
}
