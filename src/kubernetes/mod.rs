//! `holdfast kubernetes`: the commands that the chart and the overlays run beside the StatefulSet.

mod bootstrap;
mod drain;
mod pods;

use clap::{Args, Subcommand};

use self::bootstrap::DisableBootstrapArgs;
use self::drain::DrainArgs;
use crate::command::{CommandResult, Program, Run, on_one_thread};

/// Run a step of the Helm chart or the Kustomize overlays, inside a pod
#[derive(Debug, Args)]
pub struct KubernetesCommand {
    #[command(subcommand)]
    action: KubernetesAction,
}

#[derive(Debug, Subcommand)]
enum KubernetesAction {
    /// Drain the pods that a rollback or a sync would remove; needs no running cluster if there are none
    Drain(DrainArgs),
    /// Watch the StatefulSet, and disable bootstrap in the ConfigMap NAME-bootstrap once a pod is ready
    DisableBootstrap(DisableBootstrapArgs),
}

/// The StatefulSet of the replicas.
#[derive(Debug, Args)]
struct StatefulSet {
    /// Name of the StatefulSet
    #[arg(long = "statefulset", value_name = "NAME")]
    name: String,
    /// Namespace of the StatefulSet
    #[arg(long, value_name = "NAME")]
    namespace: String,
}

impl Run for KubernetesCommand {
    fn run(self, _: &Program) -> CommandResult {
        match self.action {
            KubernetesAction::Drain(arguments) => on_one_thread(arguments.run()),
            KubernetesAction::DisableBootstrap(arguments) => on_one_thread(arguments.run()),
        }
    }
}
