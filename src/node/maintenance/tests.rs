use super::*;
use std::time::Duration;
use swarm_core::model::LockHolder;
use tempfile::TempDir;

/// A daemon's runner. Its command runs in `dir` and first adds a line to the file `runs`.
fn runner(dir: &TempDir, script: &str) -> Runner {
    let command = format!("cd '{}'; echo run >>runs; {script}", dir.path().display());
    Runner { steps: Steps::default(), dir: dir.path().join("maintenance"), command: Some(command), upgrader: None }
}

fn runs(dir: &TempDir) -> usize {
    std::fs::read_to_string(dir.path().join("runs")).unwrap_or_default().lines().count()
}

async fn result(runner: &Runner, step: u64, boot_id: &str) -> StepResult {
    let instruction = Instruction { step, action: MaintenanceAction::Command };
    runner.carry_out(&instruction, boot_id).await.unwrap().unwrap()
}

/// Starts step 1, and drops it once the command runs, as a daemon that is killed does.
async fn interrupt(dir: &TempDir, script: &str) {
    let (runner, started) = (runner(dir, script), async {
        while runs(dir) == 0 {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    });
    tokio::select! {
        result = result(&runner, 1, "boot") => panic!("it ended early: {result:?}"),
        () = started => {}
    }
}

const UNTIL_GO: &str = "for _ in $(seq 3000); do [ -e go ] && break; sleep 0.01; done";

#[tokio::test]
async fn a_step_runs_once_however_often_it_is_sent() {
    let dir = TempDir::new().unwrap();
    for step in [1, 1, 2, 1, 2] {
        let result = result(&runner(&dir, "echo oops; exit 3"), step, "boot").await;
        assert_eq!(result.outcome, StepOutcome::Failed);
        assert!(result.message.starts_with("the command exited with status 3"), "{result:?}");
    }
    assert_eq!(runs(&dir), 2);
    assert_eq!(std::fs::read_to_string(dir.path().join("maintenance/output.log")).unwrap(), "oops\n");
}

#[tokio::test]
async fn the_next_daemon_waits_for_a_command_that_still_runs() {
    let dir = TempDir::new().unwrap();
    interrupt(&dir, &format!("{UNTIL_GO}; exit 7")).await;
    let next = runner(&dir, "");
    assert_eq!(result(&next, 2, "boot").await.message, "the command of an earlier run is still running");
    let (result, ()) =
        tokio::join!(result(&next, 1, "boot"), async { std::fs::write(dir.path().join("go"), "").unwrap() });
    assert!(result.message.starts_with("the command exited with status 7"), "{result:?}");
    assert_eq!(runs(&dir), 1);
}

#[tokio::test]
async fn a_command_that_was_cut_off_succeeded_only_if_the_host_rebooted() {
    for (end, boot_id, outcome) in [
        ("kill -9 0", "boot", StepOutcome::Failed),
        ("kill -9 0", "next boot", StepOutcome::Succeeded),
        ("kill $$", "boot", StepOutcome::Failed),
        ("kill $$", "next boot", StepOutcome::Succeeded),
        ("exit 1", "next boot", StepOutcome::Failed),
    ] {
        let dir = TempDir::new().unwrap();
        interrupt(&dir, &format!("{UNTIL_GO}; {end}")).await;
        std::fs::write(dir.path().join("go"), "").unwrap();
        assert_eq!(result(&runner(&dir, ""), 1, boot_id).await.outcome, outcome, "{end}, {boot_id}");
        assert_eq!(runs(&dir), 1);
    }
}

#[tokio::test]
async fn a_process_that_the_command_leaves_behind_is_not_waited_for() {
    let dir = TempDir::new().unwrap();
    let result = result(&runner(&dir, &format!("({UNTIL_GO}; touch ended) &")), 1, "boot").await;
    assert_eq!(result.outcome, StepOutcome::Succeeded);
    assert!(!dir.path().join("ended").exists());
    std::fs::write(dir.path().join("go"), "").unwrap();
    while !dir.path().join("ended").exists() {
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

#[tokio::test]
async fn nothing_runs_with_a_damaged_journal() {
    let dir = TempDir::new().unwrap();
    let runner = runner(&dir, "");
    result(&runner, 1, "boot").await;
    std::fs::write(runner.dir.join("steps.json"), "[{").unwrap();
    let again = runner.carry_out(&Instruction { step: 1, action: MaintenanceAction::Command }, "boot").await;
    assert!(matches!(again, Err(JournalError::Damaged { .. })));
    assert_eq!(runs(&dir), 1);
}

#[tokio::test]
async fn only_a_reboot_of_the_holders_own_node_releases_a_lock() {
    for (ends_with_reboot, boot_id, is_released) in
        [(true, "boot", false), (false, "next", false), (true, "next", true)]
    {
        let dir = TempDir::new().unwrap();
        let action = MaintenanceAction::Lock(LockHolder { name: "cron".to_owned(), ends_with_reboot });
        let (runner, instruction) = (runner(&dir, ""), Instruction { step: 1, action });
        assert_eq!(runner.carry_out(&instruction, "boot").await.unwrap(), None);
        assert_eq!(runner.carry_out(&instruction, boot_id).await.unwrap().is_some(), is_released);
        assert_eq!(runs(&dir), 0);
    }
}
