//! `Swarm.Schedule` of a job's specification, and `ScheduleStatus` of the job.

use super::word_of;
use crate::error::ApiError;
use crate::json::container::nanos;
use crate::json::fields::Fields;
use crate::json::object::Object;
use swarm_model::model::{Overlap, Schedule};

pub(super) fn read_schedule(mut object: Object) -> Result<Schedule, ApiError> {
    let schedule = Schedule {
        cron: object.string("Cron")?,
        timezone: object.string("Timezone")?,
        overlap: object.word("Overlap", &Overlap::NAMES)?,
        catch_up: object.duration("CatchUp")?,
        in_previews: object.bool("InPreviews")?,
    };
    object.finish()?;
    Ok(schedule)
}

pub fn write_schedule(schedule: &Schedule) -> Fields {
    Fields::new()
        .set("Cron", schedule.cron.as_str())
        .filled("Timezone", schedule.timezone.as_str())
        .set("Overlap", word_of(&Overlap::NAMES, &schedule.overlap))
        .opt("CatchUp", schedule.catch_up.map(nanos))
        .filled("InPreviews", schedule.in_previews)
}
