//! Messages of image distribution.

use crate::convert::message;
use crate::pb::images as pb;
use swarm_model::distribution::{Grant, Need, NodeImage, Query, Source};

message!(NodeImage => pb::NodeImage { id, architectures, names, copied_tags, layers, public, stacks });
message!(Need => pb::Need { image, stack, restricted });
message!(Query => pb::Query { digest, architecture, layers, tried; need });
message!(Grant => pb::Grant { image, layers });
message!(Source => pb::Source { node, node_name, public, cluster_image; grant });
